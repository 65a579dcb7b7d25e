"""Moves a probe's measurement to the steady state under faults that last for the whole run.

The cluster first idles, while the faults begin and a leader is elected. A light load follows, under which clients time
out and move to a replica that serves them. Neither costs much to simulate. Only then does the probe's own load start.
"""

import math
from typing import Final

import msgspec
from msgspec.structs import replace

from consensus_bench.experiments.throughput.plan import MAX_SECONDS, Search, at_least
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.measure.probes import Probe
from consensus_bench.measure.run import LeadIn, Run
from consensus_bench.simulation.faults.kinds import Fault, Flapping

_ELECTIONS: Final = 5
"""The cluster idles for at least this many election timeouts."""
_MAX_CLIENT_TIMEOUT_MS: Final = 10_000.0
"""A longer timeout would only delay the steady state."""
_LIGHT_SITE_RATE: Final = 4.0
_LIGHT_SHARE: Final = 0.05
"""The light load is this many ops/s per client site, but at most this share of a healthy leader's capacity."""
_SURVEY_OPERATIONS: Final = 400
_RAMP_LATENCIES: Final = 3
_MEASURED_LATENCIES: Final = 5
"""The shortest ramp-up and measurement, in multiples of the p95 latency under the light load."""
_RAMP_PERIODS: Final = 2
_MEASURED_PERIODS: Final = 4
"""The same, in periods of a fault that repeats. A shorter run would show only the phase in which it happens to lie."""


def period_of(fault: Fault) -> float:
    """Return the seconds after which ``fault`` repeats, or 0."""
    flapping_ns = fault.time_ns("period") if isinstance(fault, Flapping) else 0
    return max(fault.time_ns("every"), flapping_ns) / NS_PER_S


class SteadyState(msgspec.Struct, frozen=True):
    """The state into which the faults of ``search`` lead. ``survey`` is the result of ``survey_run``, once known."""

    search: Search
    survey: Probe | None = None

    def survey_run(self) -> Run:
        """Plan a run that stays at the light load. It shows which sites are served, and how long that takes.

        That load is even, because a site that sent nothing would count as not served.
        """
        search = self.search
        rate = self._light_rate
        settings = search.settings(rate)
        settings = replace(settings, workload=replace(settings.workload, equal_loads=True))
        settings = replace(settings, duration_s=settings.warmup_s + _SURVEY_OPERATIONS / rate, drain_s=self._moving_s)
        return Run("capacity", search.entry.label, search.seed, rate, settings, 0)

    def lengthened(self, run: Run) -> Run:
        """Give ``run`` a warm-up and a measurement that suit the faults' period, and the latency under them."""
        latency_s = 0.0 if self.survey is None else self.survey.numbers.service.p95_ms / 1000
        measured_s = min(_MEASURED_LATENCIES * latency_s, MAX_SECONDS)
        settings = at_least(run.settings, _RAMP_LATENCIES * latency_s, measured_s)
        if period_s := max(map(period_of, self.search.faults)):
            periods = math.ceil(round((settings.duration_s - settings.warmup_s) / period_s, 6))
            settings = at_least(settings, _RAMP_PERIODS * period_s, max(periods, _MEASURED_PERIODS) * period_s)
        return replace(run, settings=settings)

    def settled(self, run: Run) -> Run:
        """Return ``run`` with the faults, and with the time to settle before its load."""
        settings = self.lengthened(run).settings
        ramp_s = settings.warmup_s / 2
        measured_s = settings.duration_s - settings.warmup_s

        warmup_s = 2 * max(self._electing_s, self._moving_s + ramp_s)  # clients start halfway through the warm-up
        settings = replace(
            settings,
            warmup_s=warmup_s,
            duration_s=warmup_s + measured_s,
            client_timeout_ms=self._client_timeout_ms,
            drop_after_ms=0.0,  # the load begins once the clients have moved
            faults=tuple(self._retimed(fault, warmup_s, measured_s) for fault in self.search.faults),
        )
        return replace(run, settings=settings, lead_in=LeadIn(self._light_rate, warmup_s - ramp_s, self._silent))

    def _retimed(self, fault: Fault, warmup_s: float, measured_s: float) -> Fault:
        """Make a lasting fault cover the longer run."""
        if fault.duration and not fault.every:
            return replace(fault, duration=f"{2 * warmup_s + measured_s:.6f} s")
        return fault

    @property
    def _light_rate(self) -> float:
        search = self.search
        return min(_LIGHT_SITE_RATE * len(search.setup.client_sites), _LIGHT_SHARE * search.unbatched_leader_ops)

    @property
    def _client_timeout_ms(self) -> float:
        return min(self.search.setup.scenario.client_timeout_ms, _MAX_CLIENT_TIMEOUT_MS)

    @property
    def _electing_s(self) -> float:
        """When the last fault has begun, and a leader has been elected."""
        setup = self.search.setup
        begun_ns = max(fault.time_ns("at") + fault.time_ns("after") for fault in self.search.faults)
        timeout_ms = self.search.entry.all_options(len(setup.sites)).longest_timeout_ms()
        return begun_ns / NS_PER_S + _ELECTIONS * timeout_ms / 1000

    @property
    def _moving_s(self) -> float:
        """The time in which a client tries a majority of the replicas. Each attempt may wait for a few arrivals."""
        setup = self.search.setup
        arrivals_s = 4 * len(setup.client_sites) / self._light_rate
        return (len(setup.sites) // 2 + 1) * (self._client_timeout_ms / 1000 + arrivals_s)

    @property
    def _silent(self) -> tuple[int, ...]:
        """The client sites that are down, or that no replica serves. Their backlog would grow at any load."""
        if self.survey is None:
            return ()
        sites = range(len(self.search.setup.client_sites))
        return tuple(site for site in sites if site not in self.survey.numbers.service.served)
