"""The default progress display of the Python API."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from consensus_bench.contract.errors import ConfigError
from consensus_bench.lab.lab import Progress, silent


@contextmanager
def progress_or_default(progress: Progress | None) -> Iterator[Progress]:
    """Yield ``progress`` if it is given. Otherwise show a progress bar in a notebook, and nothing elsewhere."""
    if progress and not callable(progress):
        raise ConfigError(f"progress = {progress!r}: expected a function(finished_runs, planned_runs, fraction_done)")
    if progress:
        yield progress
        return

    ipython = sys.modules.get("IPython")
    is_turned_off = progress is not None  # a false value, such as False
    if is_turned_off or ipython is None or not hasattr(ipython.get_ipython(), "kernel"):
        yield silent
        return

    html = ipython.display.HTML
    output = ipython.display.display(html(""), display_id=True)

    def show(finished: int, planned: int, share: float) -> None:
        state = f"{finished} of {planned} runs" if finished < planned else "analysing the runs"
        output.update(html(f"<progress value={share:.3f}></progress> {state}"))

    try:
        yield show
    except KeyboardInterrupt as stop:  # IPython shows these lines instead of the traceback
        vars(stop)["_render_traceback_"] = partial(list, [f"Interrupted. {stop}"])
        raise
    finally:
        output.update(html(""))
