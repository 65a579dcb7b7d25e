"""Prints how each input table was interpreted, and any warnings, once per command."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click


class _Printer(logging.Handler):
    def __init__(self, as_json: bool) -> None:
        super().__init__()
        self.as_json = as_json
        self.seen: set[tuple[Path, object]] = set()

    def emit(self, record: logging.LogRecord) -> None:
        file, text = record.args or ("", record.msg)
        if (key := (Path(str(file)).resolve(), text)) not in self.seen:
            self.seen.add(key)
            is_warning = record.levelno >= logging.WARNING
            prefix = "warning: " if is_warning else ""
            click.echo(prefix + record.getMessage(), err=is_warning or self.as_json)


@contextmanager
def table_notices(as_json: bool, quiet: bool) -> Iterator[None]:
    """Print the table readers' log messages while the context is active.

    With ``as_json``, all messages go to standard error. With ``quiet``, only warnings are printed.
    """
    log = logging.getLogger("consensus_bench.tables")
    printer = _Printer(as_json)
    level = log.level
    log.setLevel(logging.WARNING if quiet else logging.INFO)
    log.addHandler(printer)
    try:
        yield
    finally:
        log.removeHandler(printer)
        log.setLevel(level)
