"""Draws a chart on a user's axes, which may already show another run."""

import re
from collections.abc import Callable, Mapping, Sequence
from itertools import cycle
from typing import Any

import msgspec

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.report.common.drawing.colours import COLOURS, Looks, recoloured
from consensus_bench.report.common.drawing.run_labels import Origin, differences
from consensus_bench.report.common.drawing.style import legend_options
from consensus_bench.report.formatting import NAMES, display_name, renamed
from consensus_bench.scenario.flag_values import names


def chosen_protocols(given: str | Sequence[str], known: Sequence[str]) -> list[str]:
    """Validate the argument ``protocols`` of a ``plot``."""
    chosen = [*dict.fromkeys(names("protocols", given))]
    for name in chosen:
        _check_name("protocols", name, known)
    return chosen


def _check_name(argument: str, name: str, known: Sequence[str]) -> None:
    if name not in known:
        hint = did_you_mean(str(name).lower(), known) if known else ""
        raise ConfigError(f"{argument}: this chart has no '{name}'{hint}")


def colours_by_name(colors: Mapping[str, Any] | Sequence[Any] | None, shown: Sequence[str]) -> dict[str, str]:
    """Validate the argument ``colors`` of a ``plot``. A list has the order of ``shown``, and repeats if it is short."""
    from matplotlib.colors import is_color_like, to_hex

    if not isinstance(colors, Mapping):
        palette = [colors] if isinstance(colors, str) else colors
        colors = dict(zip(shown, cycle(() if palette is None else palette)))
    for name, colour in colors.items():
        if not is_color_like(colour):
            raise ConfigError(f"colors: {colour!r}, for '{name}', is not a Matplotlib colour")
    return {name: to_hex(colour, keep_alpha=True) for name, colour in colors.items()}


def check_style(colours: Mapping[str, str], labels: Mapping[str, str], known: Sequence[str]) -> None:
    """Reject unknown names. Any shipped protocol may be named, so that several runs can share one style."""
    for argument, style in (("colors", colours), ("labels", labels)):
        if not isinstance(style, Mapping):
            raise ConfigError(f"{argument}: expected a dict from the protocols to their {argument}")
        for name in style.keys() - NAMES.keys():
            _check_name(argument, name, known)


class _Chart(msgspec.Struct):
    """A run that has been drawn on a user's axes."""

    origin: Origin
    names: dict[str, str]
    """The current label of each protocol that the user has not labelled."""
    artists: list[Any] = []
    """Those with an entry in the legend."""

    def rename(self, suffix: str) -> None:
        """Let ``suffix`` follow the name of each protocol."""
        new = {old: _suffixed(protocol, suffix) for protocol, old in self.names.items()}
        pattern = "|".join(map(re.escape, sorted(new, key=len, reverse=True)))
        for artist in self.artists if new else ():
            artist.set_label(re.sub(pattern, lambda old: new[old[0]], artist.get_label(), count=1))
        self.names = {protocol: new[old] for protocol, old in self.names.items()}


def _suffixed(protocol: str, suffix: str) -> str:
    return f"{display_name(protocol)} ({suffix})" if suffix else display_name(protocol)


def _charts_on(axes: Any) -> list[_Chart]:
    """Return the runs that are still on ``axes``. They are kept in the axes, and so live as long."""
    shown = axes.get_legend_handles_labels()[0]
    charts: list[_Chart] = vars(axes).setdefault("_consensus_bench_charts", [])
    charts[:] = [chart for chart in charts if any(artist in shown for artist in chart.artists)]
    return charts


def draw_styled(
    draw: Callable[[], Any],
    axes: Any,
    origin: Origin,
    shown: Sequence[str],
    colours: Mapping[str, str],
    labels: Mapping[str, str],
) -> Any:
    """Call ``draw`` with a user's colours and labels, and return its axes.

    Without them, the ``shown`` protocols still differ from those that ``axes`` has, in colour and by their settings.
    """
    earlier = _charts_on(axes) if axes else []
    *suffixes, suffix = differences([*(chart.origin for chart in earlier), origin])
    for chart, text in zip(earlier, suffixes, strict=True):
        chart.rename(text)
    names = {protocol: _suffixed(protocol, suffix) for protocol in shown if protocol not in labels}
    if {*names.values()} & {name for chart in earlier for name in chart.names.values()}:
        suffix = ", ".join(filter(None, [suffix, origin.folder.name]))
        names = {protocol: _suffixed(protocol, suffix) for protocol in names}

    before = axes.get_legend_handles_labels()[0] if axes else []
    free = _free_colours(axes, shown) if axes else {}
    with renamed({**names, **labels}), recoloured({**free, **colours}):
        axes = draw()
    added = [artist for artist in axes.get_legend_handles_labels()[0] if artist not in before]
    _charts_on(axes).append(_Chart(origin, names, added))
    return axes


def _free_colours(axes: Any, protocols: Sequence[str]) -> dict[str, str]:
    """Return colours for those ``protocols`` that would look like a line that ``axes`` already has."""
    from matplotlib.colors import to_hex

    legend = axes.get_legend_handles_labels()[1]
    repeated = [protocol for protocol in protocols if any(display_name(protocol) in label for label in legend)]

    usual = {protocol: Looks(protocols).colour(protocol) for protocol in protocols}
    taken = {to_hex(line.get_color()).upper() for line in axes.lines}
    alike = [protocol for protocol in protocols if protocol in repeated or usual[protocol] in taken]
    free = [colour for colour in COLOURS if colour not in (*taken, *usual.values())]
    return dict(zip(alike, free, strict=False))


def draw_with_legend(axes: Any, draw: Callable[[Any], object]) -> None:
    """Call ``draw``, and keep the lines of an earlier chart in view."""
    is_second = axes.has_data() and axes.get_xlabel()
    earlier = {"xlim": axes.get_xlim(), "ylim": axes.get_ylim()}
    if is_second:
        axes.autoscale()
    draw(axes)
    if is_second:
        _widen(axes, earlier)
    if axes.get_legend_handles_labels()[0]:
        axes.legend(**legend_options(axes))


def _widen(axes: Any, limits: Mapping[str, tuple[float, float]]) -> None:
    for name, ends in limits.items():
        start, stop = getattr(axes, f"get_{name}")()
        low, *_, high = sorted([start, stop, *ends])
        axes.set(**{name: (low, high) if start < stop else (high, low)})
