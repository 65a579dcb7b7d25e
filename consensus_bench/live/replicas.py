"""A live cluster that runs a Python protocol, with one process (``server.py``) per replica."""

import asyncio
import heapq
import os
import secrets
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing
from operator import itemgetter
from pathlib import Path
from subprocess import Popen
from tempfile import TemporaryFile
from time import monotonic_ns

import msgspec

from consensus_bench.contract import Cluster, Command, ConfigError, Message, PropertyViolated, ProtocolBug, Snapshot, ns
from consensus_bench.contract import context as effects
from consensus_bench.contract.registry import find_protocol, make_options, user_snapshots
from consensus_bench.live import server, wire
from consensus_bench.live.cluster import LiveCluster
from consensus_bench.live.codec import Codec
from consensus_bench.live.driver import JOURNAL_KEY
from consensus_bench.live.frames import FrameStream
from consensus_bench.live.sandbox import Sandbox
from consensus_bench.live.timing import until
from consensus_bench.live.wal import read_records
from consensus_bench.measure.execution import NO_ERROR, check_requested
from consensus_bench.measure.operations import Operations
from consensus_bench.simulation.world_state import Settings
from consensus_bench.verification import Check, Verifier
from consensus_bench.verification.local_reads import LocalReads, check_permitted, selects_local_reads


class ReplicaFailed(Exception):
    """A protocol raised an exception. The message is the replica's traceback."""


class ReplicaCluster(LiveCluster):
    """Starts the replica processes, relays client requests to them and checks their commits after the run.

    This process owns the listening sockets, so no other program can take a port while its replica is down.
    """

    deduplicates = True

    def __init__(self, settings: Settings, sandbox: Sandbox) -> None:
        super().__init__(settings, sandbox)
        self._protocol = find_protocol(settings.protocol)
        self._code = user_snapshots([settings.protocol])
        if selects_local_reads(make_options(self._protocol, settings.options, len(self.members))):
            self.local_reads = LocalReads(len(self.members))
        self._codec = Codec()
        self._secret = secrets.token_bytes(32)
        self._listeners = [sandbox.listen() for _ in self.members]
        self.ports: list[int] = [listener.getsockname()[1] for listener in self._listeners]
        self._journals: list[list[Path]] = [[] for _ in self.members]
        self._connections: dict[int, wire.Connection] = {}
        self.counters = {member: [] for member in self.members}

    async def start(self) -> None:
        for member in self.members:
            self.launch(member)
        await until(lambda: len(self._connections) == len(self.members))
        self.clock.epoch_ns = monotonic_ns()
        for member in self.members:
            self._begin(member)

    def launch(self, member: int) -> None:
        config = self._config(member)
        Path(config.journal).touch()
        self._journals[member].append(Path(config.journal))
        environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path), "CONSENSUS_BENCH_PURE": "1"}
        with TemporaryFile(dir=self.sandbox.directory) as stdin:
            stdin.write(msgspec.msgpack.encode(config))
            stdin.seek(0)
            process = self.processes[member] = self.sandbox.spawn(
                [sys.executable, "-P", "-m", server.__name__],
                stdin=stdin,
                env=environment,
                pass_fds=[config.listener_fd],
            )
        self.tasks.spawn(self._supervise(member, process))

    def _config(self, member: int) -> wire.ServerConfig:
        settings = self.settings
        incarnation = len(self._journals[member])
        delays = settings.geography.replica_delays()
        write_ns = ns(settings.profile.fsync_ms)
        return wire.ServerConfig(
            me=member,
            incarnation=incarnation,
            protocol=settings.protocol,
            code=self._code,
            arguments=[*map(os.fsencode, sys.argv)],
            options=settings.options,
            cluster=Cluster(
                len(self.members), delays, settings.first_leader, write_ns, (), settings.geography.tie_order
            ),
            seed=settings.seed,
            secret=self._secret,
            listener_fd=self._listeners[member].fileno(),
            ports=self.ports,
            incoming_delays=[self.peer_links[source, member].delays for source in self.members],
            wal=str(self.sandbox.directory / f"{member}.wal"),
            journal=str(self.sandbox.directory / f"{member}.{incarnation}.journal"),
            workload=settings.workload,
        )

    async def _supervise(self, member: int, process: Popen[bytes]) -> None:
        receiving = self.tasks.spawn(self._receive(member, process))
        await self.watch(member, process)
        receiving.cancel()

    async def _receive(self, member: int, process: Popen[bytes]) -> None:
        streams = await asyncio.open_connection(wire.LOOPBACK, self.ports[member])
        with closing(wire.Connection(*streams, self._secret)) as connection:
            await connection.introduce(wire.COORDINATOR)
            async for payload in connection:
                sent_ns, message = self._codec.decode(payload)
                match message:
                    case wire.Response():
                        self.on_response(member, message, sent_ns)
                    case wire.Note():
                        self.note(member, message)
                    case wire.Counters():
                        self.counters[member].append(message)
                    case wire.FixedLeader():
                        self.leader = member
                    case wire.Ready() if self.processes.get(member) is process:
                        self._connections[member] = connection
                        if len(self._journals[member]) > 1:
                            self._begin(member)
                            self.on_restart(member)

    def _begin(self, member: int) -> None:
        self.serving.add(member)
        self.apply_cuts()
        self._send(member, wire.Begin(self.clock.epoch_ns))

    def _send(self, member: int, message: Message) -> None:
        if member in self.serving:
            self._connections[member].send(self._codec.encode(message))

    def submit(self, member: int, command: Command) -> None:
        self._send(member, command)

    def apply_cuts(self) -> None:
        for member in self.members:
            sources = frozenset(source for source in self.members if self.peer_links[source, member].cuts)
            self._send(member, wire.Block(sources))

    def poll(self, request: wire.Poll) -> None:
        for member in self.members:
            self._send(member, request)

    def _exit_error(self, member: int, status: int, log: Sequence[str]) -> Exception:
        if status == server.HOST_ERROR or status < 0:
            cause = f"killed by signal {-status}" if status < 0 else log[-1]
            return ConfigError(f"{self.settings.protocol}: the replica at {self.sites[member]} stopped: {cause}")
        return ReplicaFailed("\n".join(log).strip() or f"exit status {status}")

    def verify(self, operations: Operations) -> list[Check]:
        """Check safety by replaying the commits and executions in the replicas' journals, in time order."""
        options = make_options(self._protocol, self.settings.options, len(self.members))
        verifier = Verifier(len(self.members), self._protocol.checked_order(options))
        journals = [self._read_journals(member, verifier) for member in self.members]
        # The verifier compares snapshots by identity, so map equal decoded copies to a single object.
        snapshots: dict[Snapshot, Snapshot] = {}
        try:
            for at_ns, member, (tag, a, b) in heapq.merge(*journals, key=itemgetter(0)):
                match tag:
                    case effects.COMMIT:
                        verifier.committed(member, a, b)
                    case effects.DECIDE:
                        verifier.decided(member, a, b)
                    case effects.EXECUTE:
                        verifier.executed(member, a)
                    case effects.TAKE_SNAPSHOT:
                        verifier.snapshot(member, snapshots.setdefault(a, a))
                    case effects.INSTALL:
                        verifier.installed(member, snapshots.setdefault(a, a))
                    case effects.READ_LOCAL:
                        check_permitted(self.local_reads is not None, member, a)
                if self.local_reads is not None:
                    self.local_reads.follow(member, (tag, a, b), at_ns)
        except PropertyViolated as violation:
            return [Check(violation.name, "violated", len(operations), violation.detail)]
        except ProtocolBug as error:
            return [Check(NO_ERROR, "violated", len(operations), str(error))]
        return [*verifier.finish(), check_requested(verifier.chosen(), operations)]

    def _read_journals(self, member: int, verifier: Verifier) -> Iterator[tuple[int, int, effects.Effect]]:
        for incarnation, path in enumerate(self._journals[member]):
            if incarnation:
                verifier.restarted(member)
                if self.local_reads is not None:
                    self.local_reads.restarted(member)
            for record in read_records(path, FrameStream(JOURNAL_KEY)):
                time_ns, *entries = self._codec.decode(record)
                for entry in entries:
                    yield time_ns, member, entry
