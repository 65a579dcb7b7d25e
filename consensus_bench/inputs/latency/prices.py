"""Loads prices for data transfer between regions."""

import math
import re
from collections.abc import Sequence
from functools import cache
from itertools import product
from pathlib import Path
from typing import Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.headers import words
from consensus_bench.inputs.latency.layouts import Entry, Layout, Quantity, find_layout
from consensus_bench.inputs.latency.loading import known_locations, shipped_folder
from consensus_bench.inputs.latency.notices import log_parsing
from consensus_bench.inputs.latency.shapes import pair_tables
from consensus_bench.inputs.tabular import Row, parse_sheets, read_bytes
from consensus_bench.inputs.tabular.numbers import decimal_mark, is_missing, split_number, to_float
from consensus_bench.topology.deployment import matching_sites
from consensus_bench.topology.matrix import Topology, format_sites
from consensus_bench.topology.table_format import TableFormat

ANYWHERE: Final = "*"
"""A wildcard for regions without a more specific row."""
COLUMNS: Final = ("source", "destination", "usd_per_gb")
SHIPPED: Final = "prices/aws-2022.csv"
MAX_WARNINGS: Final = 10
_AWS_REGION: Final = re.compile(r"\b[a-z]{2}-(?:gov-)?(?:north|south|east|west|central)+-\d")
_PRICE_WORDS: Final = {"usd", "dollars", "price", "cost", "value"}
_OTHER_UNIT: Final = re.compile(r"[€£¥]|\b(?:eur|euros?|gbp|chf|jpy|cny|inr|cad|aud|cents?|[kmtp]i? ?b|gi ?b|gbit)\b")
_UNIT: Final = re.compile(r"(?:US)?\$|USD|(?:/|per) ?GB", re.I)


class Prices(msgspec.Struct, frozen=True):
    """Transfer prices by (source region, destination region). ``source`` states their provenance."""

    source: str
    usd_per_gb: dict[tuple[str, str], float]

    def price(self, origin: str, target: str) -> float | None:
        """Return the price in USD per GB, or None if it is unknown.

        If both regions are the same, this is the price of traffic between zones, to which the rows "REGION,*" and
        "*,REGION" do not apply.
        """
        keys = [(origin, target), (origin, ANYWHERE), (ANYWHERE, target), (ANYWHERE, ANYWHERE)]
        if origin == target:
            keys = [(origin, target), (ANYWHERE, ANYWHERE)]
        return next((self.usd_per_gb[key] for key in keys if key in self.usd_per_gb), None)

    def price_range(self, origin: str, target: str) -> tuple[float, float]:
        """Return the price twice, or if it is unknown, the lowest and highest bundled price for such traffic."""
        price = self.price(origin, target)
        if price is None:
            return _bundled_range(between_zones=origin == target)
        return price, price


def is_on_aws(site: str) -> bool:
    """Whether the site's name has the code of one of AWS' regions, for which the bundled prices can stand in."""
    return _AWS_REGION.search(site) is not None


@cache
def _bundled_range(*, between_zones: bool) -> tuple[float, float]:
    path = shipped_folder() / SHIPPED
    layout, delimiter = _find_table(read_bytes(path), str(path))
    rows = _prices(layout.entries, delimiter)
    prices = [price for entry, price in rows if (entry.source == entry.destination) == between_zones]
    return min(prices), max(prices)


def load_prices(topology: Topology, file: Path | None = None) -> Prices:
    """Load the prices in ``file`` (default: the built-in table), in any format supported for latency tables.

    Regions are identified by site name or city. Comments and captions become ``Prices.source``. A name in ``file`` that
    is neither a site nor a known cloud region is logged as a warning. An invalid row raises ``ConfigError``.
    """
    path = shipped_folder() / SHIPPED if file is None else file
    layout, delimiter = _find_table(read_bytes(path), str(path))
    prices = _prices([e for e in layout.entries if not (layout.is_matrix and is_missing(e.cells[0]))], delimiter)
    names = dict.fromkeys(name for entry, _ in prices for name in (entry.source, entry.destination))
    matches = {name: (name,) if name == ANYWHERE else matching_sites(topology, name, topology.sites) for name in names}
    found: dict[tuple[str, str], float] = {}
    written: dict[tuple[tuple[str, ...], ...], float] = {}
    warnings = []
    for entry, price in prices:
        origins, targets = (matches[name] or (name,) for name in (entry.source, entry.destination))
        if written.setdefault((origins, targets), price) != price:
            warnings.append(f"{entry.source},{entry.destination} has several prices: using the last one")
        found |= dict.fromkeys(product(origins, targets), price)
    if file is not None:
        if not any(matches[entry.source] for entry, _ in prices):
            raise ConfigError(
                f"{path}: none of its sources is in topology {topology.name}: {format_sites(topology.sites)}"
            )
        unknown = [name for name in names if not matches[name] and name not in known_locations()]
        for name in unknown[:MAX_WARNINGS]:
            hint = topology.did_you_mean(name, " ").rstrip()
            warnings.append(f"'{name}' is not a site of topology {topology.name}, so its prices are unused{hint}")
        if unknown[MAX_WARNINGS:]:
            warnings.append(f"also unknown: {format_sites(unknown[MAX_WARNINGS:])}")
        column = "" if layout.is_matrix else f"column '{layout.titles['price']}'; "
        log_parsing(str(path), f"prices: {len(prices):,}; {column}{layout.description}; unit USD per GB", warnings)
    return Prices(" ".join(" ".join(layout.notes).split()) or str(path), found)


def _find_table(data: bytes, file: str) -> tuple[Layout, str]:
    """The only price table in a file, and its delimiter."""
    found = [
        (layout, sheet)
        for sheet in parse_sheets(data, file, shapes=pair_tables)
        if (layout := find_layout(sheet, Quantity(_is_price_title, _price_column), TableFormat()))
    ]
    if not found:
        raise ConfigError(f"{file}: expected the header {','.join(COLUMNS)} and rows like us-east-1,*,0.02")
    if len(found) > 1:
        raise ConfigError(f"{file}: holds several price tables: keep one of them")
    [(layout, sheet)] = found
    [title] = layout.titles.values()
    currency = [number for number, cell in enumerate(layout.header.cells) if "currency" in words(cell)]
    currencies = {entry.row.cell(number) for entry in layout.entries for number in currency}
    for text in (title,) if _states_unit(title) else (title, sheet.name, *layout.notes, *sorted(currencies)):
        if unit := _OTHER_UNIT.search(f"{text} {' '.join(words(text))}"):
            raise ConfigError(
                f"{layout.header.where}: '{unit[0]}': convert the prices, and call their column usd_per_gb"
            )
    return layout, sheet.delimiter


def _is_price_title(title: str) -> bool:
    tokens = words(title.replace("$", " usd "))
    return not any(map(str.isdecimal, tokens[:2])) and (bool(_PRICE_WORDS & {*tokens}) or tokens[-2:] == ["per", "gb"])


def _states_unit(title: str) -> bool:
    return {"usd", "gb"} <= {*words(title.replace("$", " usd "))}


def _price_column(header: Row, _body: Sequence[Row], _chosen: int | None) -> dict[str, int]:
    """Select the price column. Prefer the title usd_per_gb, then a title with that unit, then any price title."""
    for fits in (COLUMNS[-1].__eq__, _states_unit, _is_price_title):
        found = [number for number, title in enumerate(header.cells) if fits(title)]
        if len(found) == 1:
            return {"price": found[0]}
    raise ConfigError(f"{header.where}: it is unclear which column holds the price: call it {COLUMNS[-1]}")


def _prices(entries: Sequence[Entry], delimiter: str) -> list[tuple[Entry, float]]:
    """Parse the price of each entry."""

    def invalid_row(entry: Entry) -> ConfigError:
        return ConfigError(f"{entry.row.where}: expected a row like us-east-1,*,0.02 (USD per GB)")

    numbers = []
    for entry in entries:
        number = split_number(_UNIT.sub("", entry.cells[0]).strip())
        if not number or number[1] or not (entry.source and entry.destination):
            raise invalid_row(entry)
        numbers.append((entry, number[0]))
    mark = decimal_mark({digits: entry.row.where for entry, digits in numbers}, delimiter, 0)
    prices = [(entry, to_float(digits, mark, entry.row.where)) for entry, digits in numbers]
    for entry, price in prices:
        if not 0 <= price < math.inf:
            raise invalid_row(entry)
    return prices
