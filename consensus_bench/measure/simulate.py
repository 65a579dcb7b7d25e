"""Simulates any run."""

from collections.abc import Callable

from consensus_bench.measure.execution import collector_paused, measure
from consensus_bench.measure.outcome import Outcome
from consensus_bench.measure.retry_waits import with_retry_waits
from consensus_bench.measure.run import Run
from consensus_bench.measure.trial import run_trial


@collector_paused()
def simulate(run: Run, stop: Callable[[], bool] = bool) -> Outcome:
    """Simulate, verify and measure ``run``. Raises ``Stopped`` once ``stop()`` returns true."""
    if run.purpose != "trial":
        return measure(run, stop)
    outcome = run_trial(run, stop)
    return with_retry_waits(run, outcome, stop) if run.times_retries else outcome
