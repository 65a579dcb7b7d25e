"""A live etcd cluster.

Each member advertises the address of a proxy, so that peer traffic can be delayed and partitioned. Elections are
detected by parsing the members' logs.
"""

import asyncio
import secrets
import socket
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from subprocess import DEVNULL, Popen
from time import monotonic_ns
from typing import Final

import msgspec

from consensus_bench.contract import Command, ConfigError
from consensus_bench.inputs.notices import warn_once
from consensus_bench.live.cluster import LiveCluster
from consensus_bench.live.etcd.binary import Binary, environment, option_flags
from consensus_bench.live.etcd.disk import StallableDisk, filtered
from consensus_bench.live.etcd.gateway import MAX_CONNECTIONS, Gateway, RequestFailed
from consensus_bench.live.etcd.proxy import ProxyConnection
from consensus_bench.live.etcd.timestamps import TimestampedSocket
from consensus_bench.live.sandbox import Sandbox
from consensus_bench.live.timing import until
from consensus_bench.live.wire import LOOPBACK, Note, Response
from consensus_bench.simulation.faults.kinds import StallingDisk
from consensus_bench.simulation.randomness import plain_stream
from consensus_bench.simulation.world_state import Settings

_LOG_EVENTS: Final = {
    "became leader at term": "elected",
    "is starting a new election": "suspected",
    "stepped down to follower since quorum is not active": "suspected",
}
_MAX_PRELOADED_BYTES: Final = 20_000_000
"""Loading more across an emulated WAN would outlast the start-up timeout."""
_RETRY_S: Final = 0.05
_READ_BACKOFF_S: Final = 0.025
"""The default wait between retries in etcd's client/v3/options.go."""


class _LogRecord(msgspec.Struct):
    level: str
    msg: str
    error: str = ""


class EtcdCluster(LiveCluster):
    """Runs the members, using only flags and endpoints that etcd 3.4 to 3.7 have in common."""

    deduplicates = False

    def __init__(self, settings: Settings, sandbox: Sandbox, binary: Binary) -> None:
        super().__init__(settings, sandbox)
        self._binary = binary
        self._proxies = [sandbox.listen() for _ in self.members]
        self._urls = [_url(proxy.getsockname()[1]) for proxy in self._proxies]
        self._peer_ports = [sandbox.reserve_port() for _ in self.members]
        self._gateways = [Gateway(sandbox.reserve_port()) for _ in self.members]
        self._ids: dict[int, str] = {}
        self._exit_causes: dict[int, str] = {}
        may_stall = any(isinstance(fault, StallingDisk) for fault in settings.faults)
        self._disks = [StallableDisk() for _ in self.members] if may_stall else []
        self._own_flags = [option_flags(settings.options, len(self.members), member) for member in self.members]
        self._timeout_s = max(flags["election-timeout"] for flags in self._own_flags) / 1000
        self._flags = {
            "initial-cluster": ",".join(f"member{member}={url}" for member, url in enumerate(self._urls)),
            "initial-cluster-token": secrets.token_hex(8),
            "logger": "zap",
            "log-outputs": "stderr",
        }
        _raise_file_limit((len(self.members) + 1) * MAX_CONNECTIONS)

    async def start(self) -> None:
        for member in self.members:
            self.tasks.spawn(self._serve_proxy(member))
            self.launch(member)
        await until(lambda: len(self.serving) == len(self.members) and self.elections)
        if self.settings.workload.preloaded:
            await self._preload(self.settings.workload.records, self.settings.workload.size)
        wanted = self.settings.first_leader
        while wanted is not None and (leader := self.elections[-1][1]) != wanted:
            with suppress(RequestFailed, TimeoutError):
                async with asyncio.timeout(2 * self._timeout_s):
                    await self._gateways[leader].call("maintenance/transfer-leadership", targetID=self._ids[wanted])
            await asyncio.sleep(_RETRY_S)
        await asyncio.gather(*map(self._await_leader, self._gateways))
        if self.settings.faults:
            # The leader runs CheckQuorum once per election timeout. Sleep for a random fraction of that period, so that
            # the time from the fault to the next check varies between trials.
            phase = plain_stream(self.settings.seed, "phase").random()
            await asyncio.sleep(phase * self._timeout_s)
        self.clock.epoch_ns = monotonic_ns()
        self.elections = [(0, self.elections[-1][1])]
        self.suspicions = []
        self.facts.clear()

    async def _preload(self, records: int, size: int) -> None:
        """Run YCSB's load phase."""
        loaded = min(records, _MAX_PRELOADED_BYTES // max(size, 1000))
        if loaded < records:
            warn_once(f"etcd is preloaded with only {loaded:,} of the {records:,} records; the others read as empty")
        while True:
            try:
                return await self._gateways[self.elections[-1][1]].preload(loaded, size)
            except RequestFailed as error:
                if error.is_permanent:
                    raise ConfigError(f"etcd refuses the preloaded records: {error}") from error
            await asyncio.sleep(_RETRY_S)

    async def _await_leader(self, gateway: Gateway) -> None:
        """Wait until a member knows the new leader. Before that, its proposals could be dropped."""
        while True:
            with suppress(RequestFailed):
                if (await gateway.call("maintenance/status")).get("leader") == self._ids[self.elections[-1][1]]:
                    return
            await asyncio.sleep(_RETRY_S)

    async def _serve_proxy(self, member: int) -> None:
        links = self.peer_links
        routes = {url.encode(): (links[peer, member], links[member, peer]) for peer, url in enumerate(self._urls)}
        self._proxies[member].setblocking(False)
        while True:
            accepted, _ = await asyncio.get_running_loop().sock_accept(self._proxies[member])
            peer = TimestampedSocket(accepted.detach())
            self.tasks.spawn(ProxyConnection(self.clock, routes).relay(peer, self._peer_ports[member]))

    def launch(self, member: int) -> None:
        flags = {
            **self._flags,
            **self._own_flags[member],
            "name": f"member{member}",
            "data-dir": self.sandbox.directory / f"member{member}",
            "listen-peer-urls": _url(self._peer_ports[member]),
            "initial-advertise-peer-urls": self._urls[member],
            "listen-client-urls": _url(self._gateways[member].port),
            "advertise-client-urls": _url(self._gateways[member].port),
        }
        self._exit_causes.pop(member, None)
        command = [self._binary.path, *(f"--{name}={value}" for name, value in flags.items())]
        process = self.processes[member] = self._spawn(member, command)
        self.tasks.spawn(self._supervise(member, process))

    def _spawn(self, member: int, command: list[str]) -> Popen[bytes]:
        if not self._disks:
            return self.sandbox.spawn(command, stdin=DEVNULL, env=environment())
        ours, theirs = socket.socketpair()
        self.tasks.spawn(self._disks[member].serve(self.sandbox.enter_context(ours)))
        with theirs:
            command = filtered(command, theirs)
            return self.sandbox.spawn(command, stdin=DEVNULL, env=environment(), pass_fds=[theirs.fileno()])

    def stall_disk(self, member: int) -> Callable[[], None]:
        self._disks[member].stall()
        return self._disks[member].end_stall

    async def _supervise(self, member: int, process: Popen[bytes]) -> None:
        joining = self.tasks.spawn(self._await_serving(member))
        with closing(self._gateways[member]):
            await self.watch(member, process)
        joining.cancel()

    async def _await_serving(self, member: int) -> None:
        while member not in self.serving:
            await asyncio.sleep(_RETRY_S)
            with suppress(RequestFailed):
                self._ids[member] = (await self._gateways[member].call("maintenance/status"))["header"]["member_id"]
                self.serving.add(member)
        self.on_restart(member)

    def submit(self, member: int, command: Command) -> None:
        if member in self.serving:
            self.tasks.spawn(self._request(member, command))

    async def _request(self, member: int, command: Command) -> None:
        with suppress(RequestFailed, TimeoutError):  # the client retries when its own timer fires
            async with asyncio.timeout(self.settings.client_timeout_ms / 1000):
                result = await self._execute(member, command)
            now = self.clock.now()
            self.on_response(member, Response(command.client, command.sequence, result, now, now), now)

    async def _execute(self, member: int, command: Command) -> int:
        """Run a command and count its errors. Like etcd's client (client/v3/retry.go), repeat a read while the member
        reports that it is unavailable, as it does when the leader changes."""
        while True:
            try:
                return await self._gateways[member].execute(command)
            except RequestFailed as error:
                if error.is_permanent:
                    hint = "; reduce --size, --duration or the load" if "space exceeded" in str(error) else ""
                    raise ConfigError(f"etcd at {self.sites[member]} refuses requests: {error}{hint}") from error
                if member in self.serving:  # a killed member's connections break without an error from etcd
                    self.errors[str(error)] += 1
                if command.kind != "get" or not error.is_unavailable:
                    raise
            await asyncio.sleep(_READ_BACKOFF_S)

    def _on_log(self, member: int, line: str) -> None:
        if cause := _fatal_cause(line):
            self._exit_causes.setdefault(member, cause)  # a stack trace follows, which can be longer than the kept log
        for text, event in _LOG_EVENTS.items():
            if text in line:
                self.note(member, Note(self.clock.now(), event))

    def _exit_error(self, member: int, status: int, log: Sequence[str]) -> Exception:
        cause = self._exit_causes.get(member) or next(filter(str.strip, reversed(log)), "no message")
        text = f"etcd at {self.sites[member]} exited with status {status}: {' '.join(cause.split())[:300]}"
        if "no space left" in cause or "disk quota exceeded" in cause:
            text += f"; set TMPDIR to a folder with more space than {self.sandbox.directory.parent}"
        return ConfigError(text)


def _fatal_cause(line: str) -> str:
    """Return the cause in a log line that announces the end of the process, or "" for any other line."""
    if line.startswith(("panic: ", "fatal error: ", "flag provided but not defined", "invalid value ")):
        return line
    try:
        record = msgspec.json.decode(line, type=_LogRecord)
    except msgspec.MsgspecError:
        return ""
    return ": ".join(filter(None, (record.msg, record.error))) if record.level in ("panic", "fatal") else ""


def _url(port: int) -> str:
    return f"http://{LOOPBACK}:{port}"


def _raise_file_limit(wanted: int) -> None:
    import resource  # Windows lacks it, and must be able to import this module

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted if hard < 0 else min(wanted, hard), hard))
