"""The base class of live clusters: member processes, links and observed events."""

import asyncio
import signal
from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from subprocess import Popen
from typing import ClassVar, Final, NamedTuple

from consensus_bench.contract import Command
from consensus_bench.live.sandbox import Sandbox
from consensus_bench.live.timing import Clock, Delays, Tasks, until
from consensus_bench.live.wal import READ_BYTES
from consensus_bench.live.wire import Counters, Note, Poll, Response
from consensus_bench.measure.operations import Operations
from consensus_bench.simulation.network import TICK_BITS, TICKS
from consensus_bench.simulation.operations import PATHS
from consensus_bench.simulation.world_state import Settings
from consensus_bench.verification import Check
from consensus_bench.verification.local_reads import LocalReads

_LOG_LINES: Final = 100


class Endpoint(NamedTuple):
    """A replica, or the clients of a site if ``replica`` is None."""

    site: str
    replica: int | None = None


@dataclass
class Link:
    """One direction between two endpoints. ``cuts`` counts the active partitions that include it."""

    origin: Endpoint
    target: Endpoint
    delays: Delays
    cuts: int = 0


class LiveCluster(ABC):
    """A cluster of real processes: either replicas of a Python protocol or etcd members.

    The clients and the fault injector use only this interface.
    """

    deduplicates: ClassVar[bool]
    """Whether a retried command executes at most once."""
    local_reads: LocalReads | None = None
    """In a run with local reads, their staleness. ``verify`` fills it in."""

    def __init__(self, settings: Settings, sandbox: Sandbox) -> None:
        self.settings = settings
        self.sandbox = sandbox
        self.tasks = Tasks()
        self.clock = Clock()
        geography = settings.geography
        self.sites = [geography.places[place] for place in geography.replicas]
        self.members = range(len(self.sites))
        self.processes: dict[int, Popen[bytes]] = {}
        self.serving: set[int] = set()
        self.paused: set[int] = set()
        self.leader: int | None = settings.nominal_leader
        """The most recently elected member, or None if it was killed. Until the first election, this is the initial
        leader, even if it was killed."""
        self.facts: Counter[str] = Counter()  # counts of protocol events, such as "elected"
        self.errors: Counter[str] = Counter()  # counts of failed requests, by error message
        self.elections: list[tuple[int, int]] = []  # (time in ns, new leader)
        self.suspicions: list[tuple[int, int]] = []  # (time in ns, member that suspected a failure)
        self.paths: dict[tuple[int, int], int] = {}  # fast or slow path, by (client, sequence number)
        self.counters: dict[int, list[Counters]] = {}
        self.on_response: Callable[[int, Response, int], None] = lambda _member, _response, _sent_ns: None
        self.on_restart: Callable[[int], None] = lambda _member: None
        self._create_links()

    def _create_links(self) -> None:
        """Create all links. Their random streams are named as in the simulator, so a seed gives the same jitter."""
        settings = self.settings
        geography = self.settings.geography

        def link(origin: Endpoint, target: Endpoint, stream: str) -> Link:
            a = geography.places.index(origin.site)
            b = geography.places.index(target.site)
            delays = settings.jitter.delays(geography, a, b, settings.seed, stream)
            return Link(origin, target, Delays(tuple(delays[tick] for tick in range(TICKS)), 1 << TICK_BITS))

        replicas = [(member, Endpoint(site, member)) for member, site in enumerate(self.sites)]
        clients = [(site, Endpoint(geography.places[place])) for site, place in enumerate(geography.clients)]
        self.peer_links = {(a, b): link(x, y, f"replica {a} to {b}") for a, x in replicas for b, y in replicas}
        self.uplinks = {(c, r): link(x, y, f"client {c} to {r}") for c, x in clients for r, y in replicas}
        self.downlinks = {(c, r): link(y, x, f"replica {r} to client {c}") for c, x in clients for r, y in replicas}

    @abstractmethod
    async def start(self) -> None:
        """Start all members and set the clock to zero."""

    @abstractmethod
    def launch(self, member: int) -> None:
        """Start a member's process on its data directory."""

    @abstractmethod
    def submit(self, member: int, command: Command) -> None:
        """Send a request. ``on_response`` receives the response, if there is one."""

    @abstractmethod
    def _exit_error(self, member: int, status: int, log: Sequence[str]) -> Exception:
        """Return the exception for a member that exited unexpectedly."""

    def _on_log(self, member: int, line: str) -> None:
        """Handle a line of a member's standard error."""
        return

    def apply_cuts(self) -> None:
        """Notify the members that a partition has started or healed (see ``Link.cuts``)."""
        return

    def poll(self, request: Poll) -> None:
        """Ask the members for their resource usage. Their replies are appended to ``counters``."""
        return

    def verify(self, operations: Operations) -> list[Check]:
        """Check the members' internal state after the run."""
        return []

    def kill(self, member: int) -> None:
        self.processes.pop(member).kill()
        self.serving.discard(member)
        self.paused.discard(member)
        if self.elections and self.leader == member:
            self.leader = None

    def pause(self, member: int) -> None:
        self.processes[member].send_signal(signal.SIGSTOP)
        self.paused.add(member)

    def resume(self, member: int) -> None:
        self.processes[member].send_signal(signal.SIGCONT)
        self.paused.discard(member)

    def stall_disk(self, member: int) -> Callable[[], None]:
        """Let none of the member's syncs start, and return the function that ends this."""
        raise NotImplementedError

    def is_reachable(self, site: int, member: int) -> bool:
        """Return whether ``member`` is serving, not paused, and not partitioned from the clients at ``site``."""
        is_cut = self.uplinks[site, member].cuts or self.downlinks[site, member].cuts
        return member in self.serving and member not in self.paused and not is_cut

    def note(self, member: int, note: Note) -> None:
        self.facts[note.fact] += 1
        if note.fact == "elected":
            self.elections.append((note.time_ns, member))
            self.leader = member if member in self.processes else None
        elif note.fact == "suspected":
            self.suspicions.append((note.time_ns, member))
        elif note.fact in ("fast_path", "slow_path") and note.command:
            self.paths[note.command] = PATHS.index(note.fact.removesuffix("_path"))

    async def watch(self, member: int, process: Popen[bytes]) -> None:
        """Follow a member's log, and fail the run if the member exits for any reason other than a call to ``kill``."""
        reader = asyncio.StreamReader()
        log = deque([""], _LOG_LINES)
        partial = b""
        loop = asyncio.get_running_loop()
        pipe, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), process.stderr)
        with closing(pipe):
            while data := await reader.read(READ_BYTES):
                *lines, partial = (partial[-READ_BYTES:] + data).split(b"\n")
                for line in lines:
                    log.append(line.decode(errors="replace"))
                    self._on_log(member, log[-1])
        await until(lambda: process.poll() is not None)
        if self.processes.get(member) is process:
            raise self._exit_error(member, process.returncode, log)
