"""Injects crashes (SIGKILL), pauses (SIGSTOP), partitions and disk stalls into a live cluster."""

from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from random import Random
from typing import Any

from consensus_bench.contract import ConfigError
from consensus_bench.live.clients import Clients
from consensus_bench.live.cluster import LiveCluster
from consensus_bench.live.timing import until
from consensus_bench.measure.operations import window_of
from consensus_bench.simulation.faults.effects import TOOK_EFFECT, Injected
from consensus_bench.simulation.faults.kinds import Crash, Fault, Partition, Pause, StallingDisk
from consensus_bench.simulation.faults.links import SelectedLinks
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.simulation.faults.targets import choose, needs_leader, parse_links, parse_selector
from consensus_bench.simulation.operations import NEVER
from consensus_bench.simulation.randomness import plain_stream

type _Active = tuple[str, Callable[[], None]]
"""The affected sites or links (empty if there are none), and the function that ends the fault."""


def check_supported(faults: Iterable[Fault], only_etcd: bool = False) -> None:
    """Raise ``ConfigError`` for a fault that only the simulator can inject."""
    for fault in faults:
        if not isinstance(fault, Crash | Pause | Partition | StallingDisk):
            problem = f"{fault.kind} cannot be injected live; choose crash, pause, partition or stalling-disk"
        elif isinstance(fault, StallingDisk) and not only_etcd:
            problem = f"{fault.kind} cannot be injected live except into etcd; use --protocols etcd"
        elif isinstance(fault, Crash) and fault.disk != "keep":
            problem = f"disk={fault.disk} cannot be injected live"
        elif isinstance(fault, Crash) and fault.connections != "silent":
            problem = f"connections={fault.connections} is available only in simulation"
        elif fault.when:
            problem = "the trigger 'when' is not available live; give a time"
        else:
            continue
        raise ConfigError(f"fault '{fault_line(fault)}': {problem}")


class Injector:
    """Injects the faults listed in a cluster's settings. Targets and times are resolved as in the simulator."""

    def __init__(self, cluster: LiveCluster, clients: Clients) -> None:
        self._cluster = cluster
        self._clients = clients
        self._clock = cluster.clock
        self._end_ns = window_of(cluster.settings).end_ns
        self._log: list[Injected] = []

    def start(self) -> None:
        settings = self._cluster.settings
        for number, fault in enumerate(settings.faults):
            self._cluster.tasks.spawn(self._repeat(fault, plain_stream(settings.seed, "faults", number)))

    def log(self) -> list[Injected]:
        """Return the faults injected so far. An active fault is reported as ending now."""
        return [entry._replace(end_ns=self._clock.now()) if entry.end_ns == NEVER else entry for entry in self._log]

    async def _repeat(self, fault: Fault, rng: Random) -> None:
        times = range(fault.time_ns("at"), self._end_ns, fault.time_ns("every") or self._end_ns)
        for time_ns in islice(times, fault.times or None):
            await self._clock.sleep_until(time_ns)
            self._cluster.tasks.spawn(self._inject(fault, rng))

    async def _inject(self, fault: Fault, rng: Random) -> None:
        cluster = self._cluster
        selectors = parse_links(fault.target).sides if isinstance(fault, Partition) else (parse_selector(fault.target),)
        if any(map(needs_leader, selectors)):
            await until(lambda: cluster.leader is not None)
        start_ns = self._clock.now()
        if start_ns >= self._end_ns:
            return
        if isinstance(fault, Partition):
            target, undo = self._partition(fault, rng)
        else:
            chosen = choose(selectors[0], cluster.sites, cluster.leader, rng, cluster.settings.geography.learners)
            members = [member for member in chosen if member in cluster.processes]
            if isinstance(fault, Crash):
                target, undo = self._crash(members, fault.clients)
            elif isinstance(fault, StallingDisk):
                target, undo = self._stall_disks(chosen)
            else:
                target, undo = self._pause(members)
        if not target:
            return
        index = len(self._log)
        self._log.append(Injected(start_ns, NEVER, fault.kind, target, TOOK_EFFECT, fault_line(fault)))
        if fault.duration:
            await self._clock.sleep_until(start_ns + fault.time_ns("duration"))
            self._log[index] = self._log[index]._replace(end_ns=self._clock.now())
            undo()

    def _crash(self, members: list[int], with_clients: bool) -> _Active:
        cluster = self._cluster
        geography = self._cluster.settings.geography
        places = [geography.replicas[member] for member in members if with_clients]
        sites = [site for site, place in enumerate(geography.clients) if place in places]
        killed = {member: cluster.processes[member] for member in members}
        for member in members:
            cluster.kill(member)
        for site in sites:
            self._clients.stop_site(site)

        def restart() -> None:
            for member, process in killed.items():
                process.wait()  # the killed process must release its files before the new one opens them
                cluster.launch(member)
            for site in sites:
                self._clients.start_site(site)

        return ",".join(cluster.sites[member] for member in members), restart

    def _pause(self, members: list[int]) -> _Active:
        cluster = self._cluster
        paused = {member: cluster.processes[member] for member in members if member not in cluster.paused}
        for member in paused:
            cluster.pause(member)

        def resume() -> None:
            for member, process in paused.items():
                if cluster.processes.get(member) is process:
                    cluster.resume(member)

        return ",".join(cluster.sites[member] for member in paused), resume

    def _stall_disks(self, members: Sequence[int]) -> _Active:
        ends = [self._cluster.stall_disk(member) for member in members]

        def end_stalls() -> None:
            for end in ends:
                end()

        return ",".join(self._cluster.sites[member] for member in members), end_stalls

    def _partition(self, fault: Partition, rng: Random) -> _Active:
        cluster = self._cluster
        # The simulator's link selection also works on live links, because it reads only their endpoints.
        links: list[Any] = [*cluster.peer_links.values(), *cluster.uplinks.values(), *cluster.downlinks.values()]
        chosen = SelectedLinks(
            parse_links(fault.target), links, cluster.sites, cluster.leader, rng, cluster.settings.learners
        )
        affected: list[Any] = chosen.faulty_links

        def add_cuts(change: int) -> None:
            for link in affected:
                link.cuts += change
            cluster.apply_cuts()
            self._clients.resend_held()

        add_cuts(1)
        return chosen.text if affected else "", lambda: add_cuts(-1)
