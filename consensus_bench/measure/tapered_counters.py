"""Measures the usage of a run whose work comes in a few bursts, such as full batches."""

from typing import Final

from consensus_bench.simulation.clock import ProcessGenerator
from consensus_bench.simulation.world import World

_SAMPLES: Final = 200
_FROM_WARMUP_SHARE: Final = 0.75
"""The load starts halfway through the warm-up. The first samples weigh so little that it need not have settled."""


class TaperedCounters:
    """Samples the counters of ``world`` during its run, and weights their growth with a Hann window.

    If one of five batches just misses a plain interval, the usage is a fifth too low. Here, a batch near an edge has
    almost no weight.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._start_ns = round(_FROM_WARMUP_SHARE * world.warmup_ns)
        self._step_ns = (world.stop_ns - self._start_ns) // _SAMPLES
        self._samples: list[list[list[int]]] = []
        world.env.spawn(self._sample())

    def _sample(self) -> ProcessGenerator:
        for step in range(_SAMPLES):
            yield self._world.env.at(self._start_ns + step * self._step_ns + self._step_ns // 2)
            self._samples.append(self._world.counters())

    def growth(self) -> list[list[int]]:
        """Return by how much the counters would grow in the measured interval, at their weighted mean rates."""
        import numpy as np

        rates = np.diff(self._samples, axis=0) / self._step_ns
        mean_rates = np.average(rates, axis=0, weights=np.hanning(_SAMPLES + 1)[1:-1])
        measured_ns = self._world.stop_ns - self._world.warmup_ns
        growth: list[list[int]] = (mean_rates * measured_ns).round().astype(int).tolist()
        return growth
