"""Draws a chart on a user's axes, which may already show another run."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import cycle
from typing import Any

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.report.common.drawing.colours import COLOURS, Looks, recoloured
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


@contextmanager
def styled(
    axes: Any, shown: Sequence[str], colours: Mapping[str, str], labels: Mapping[str, str], suffix: str
) -> Iterator[None]:
    """Apply a user's colours and labels. Without them, ``shown`` protocols still differ from those on any ``axes``."""
    other_labels, other_colours = _distinct_looks(axes, shown, suffix) if axes else ({}, {})
    with renamed({**other_labels, **labels}), recoloured({**other_colours, **colours}):
        yield


def _distinct_looks(axes: Any, protocols: Sequence[str], suffix: str) -> tuple[dict[str, str], dict[str, str]]:
    """Return labels and colours for those ``protocols`` that would look like a line that ``axes`` already has."""
    from matplotlib.colors import to_hex

    legend = axes.get_legend_handles_labels()[1]
    repeated = [protocol for protocol in protocols if any(display_name(protocol) in label for label in legend)]

    usual = {protocol: Looks(protocols).colour(protocol) for protocol in protocols}
    taken = {to_hex(line.get_color()).upper() for line in axes.lines}
    alike = [protocol for protocol in protocols if protocol in repeated or usual[protocol] in taken]
    free = [colour for colour in COLOURS if colour not in (*taken, *usual.values())]
    labels = {protocol: f"{display_name(protocol)} ({suffix})" for protocol in repeated}
    return labels, dict(zip(alike, free, strict=False))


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
