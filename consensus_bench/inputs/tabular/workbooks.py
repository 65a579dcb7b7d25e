"""Tables in the sheets of a workbook."""

import io
import zipfile
from contextlib import suppress

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.tabular.files import check_size
from consensus_bench.inputs.tabular.sheet import Sheet, rows_of


def workbook_sheets(data: bytes, file: str) -> list[Sheet]:
    """The sheets of an Excel or LibreOffice workbook."""
    import pandas as pd
    from python_calamine import CalamineError

    with suppress(zipfile.BadZipFile), zipfile.ZipFile(io.BytesIO(data)) as archive:
        check_size(sum(member.file_size for member in archive.infolist()), file)
        if {"[Content_Types].xml", "xl/workbook.xml", "content.xml"}.isdisjoint(archive.namelist()):
            raise ConfigError(f"{file}: is a zip archive, but no spreadsheet: unpack it")
    try:
        frames = pd.read_excel(io.BytesIO(data), sheet_name=None, header=None, engine="calamine", na_filter=False)
    except CalamineError as error:
        raise ConfigError(f"{file}: cannot be read as a spreadsheet ({error}): save it as CSV") from error
    return [Sheet(rows_of(frame.to_numpy().tolist(), f"{file}:{name}:"), name) for name, frame in frames.items()]
