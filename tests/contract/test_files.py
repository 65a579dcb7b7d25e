"""Reading text files."""

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.files.documents import read_document


@pytest.mark.parametrize(
    ("data", "encoding"), [(b"\xff\xfea", "UTF-16"), (b"\xfe\xffa", "UTF-16"), (b"a\xff", "UTF-8")]
)
def test_a_decoding_error_names_the_encoding(data, encoding, tmp_path):
    (tmp_path / "file").write_bytes(data)
    with pytest.raises(ConfigError, match=encoding):
        read_document(tmp_path / "file", "a table", 100)
