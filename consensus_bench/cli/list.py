"""``consensus-bench list``: list the values that flags accept."""

import json
import shutil
import sys
import textwrap
from collections.abc import Iterator
from typing import Any

import click

_KINDS = ("protocols", "topologies", "workloads", "profiles", "faults")


@click.command("list")
@click.argument("kind", type=click.Choice(_KINDS), required=False)
@click.option("--json", "as_json", is_flag=True, help="Print the lists as one JSON object.")
def command(kind: str | None, as_json: bool) -> None:
    """List the available protocols and their options, topologies, workloads, profiles and faults."""
    from consensus_bench.scenario import catalogue

    found = {name: getattr(catalogue, name)() for name in _KINDS if kind in (None, name)}
    if as_json:
        click.echo(json.dumps(found, indent=1))
        return
    width = shutil.get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize
    for name, entries in found.items():
        click.echo(f"{name}:")
        for line in _FORMATTERS[name](entries):
            click.echo(textwrap.fill(f"  {line}", width, subsequent_indent=" " * 6, break_on_hyphens=False))


def _protocols(entries: dict[str, Any]) -> Iterator[str]:
    for name, entry in entries.items():
        yield f"{name}: {entry['about']}"
        for option, details in entry["options"].items():
            description = f"  {details['about']}" if details["about"] else ""
            yield f"  --set {name}.{option}={_text(details['default'])}{description}"


def _topologies(entries: dict[str, Any]) -> Iterator[str]:
    for name, entry in entries.items():
        yield f"{name}: {len(entry['sites'])} sites, {entry['date']}; {entry['source']}"


def _workloads(entries: dict[str, Any]) -> Iterator[str]:
    for name, entry in entries.items():
        yield f"{name}: {entry['about']}"


def _profiles(entries: dict[str, Any]) -> Iterator[str]:
    for name, entry in entries.items():
        costs = [f"{key}={value:g}" for key, value in entry.items() if not isinstance(value, str)]
        yield f"{name}: {', '.join(costs)}"
        yield f"  {entry['source']}"


def _faults(entries: dict[str, Any]) -> Iterator[str]:
    for name, entry in entries.items():
        yield f"{name}: {entry['about']}"
        if entry["keys"]:
            yield f"  {','.join(f'{key}={_text(default)}' for key, default in entry['keys'].items())}"


_FORMATTERS = {
    "protocols": _protocols,
    "topologies": _topologies,
    "workloads": _workloads,
    "profiles": _profiles,
    "faults": _faults,
}


def _text(value: Any) -> str:
    if isinstance(value, list | tuple):
        return ",".join(map(_text, value))
    return str(value).lower() if isinstance(value, bool | None) else str(value)
