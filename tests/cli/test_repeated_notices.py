"""A command that reads a table several times prints each notice about it once."""

import logging

from consensus_bench.cli.notices import table_notices


def test_a_repeated_notice_is_printed_once(capsys):
    log = logging.getLogger("consensus_bench.tables")
    with table_notices(as_json=False, quiet=False):
        for _ in range(2):
            log.info("%s: %s", "a.csv", "read")
            log.warning("%s: %s", "a.csv", "odd")
    assert tuple(capsys.readouterr()) == ("a.csv: read\n", "warning: a.csv: odd\n")
