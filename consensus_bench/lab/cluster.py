"""Executes a lab's tasks on a Dask cluster. Dask queues them and retries those of lost workers.

A worker needs no access to the output folder. It fills a temporary store, whose files the command adds to its own.
"""

import logging
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import CancelledError
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from queue import Empty, SimpleQueue
from tempfile import TemporaryDirectory
from threading import Lock
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.contract.user_code import Snapshot, pinned, pinned_snapshots
from consensus_bench.files.output import write_atomically
from consensus_bench.lab.provenance import package_hash, versions
from consensus_bench.lab.store import Store
from consensus_bench.lab.workers import Call

CONNECT_TIMEOUT_S: Final = 10
"""The timeout for connecting to the scheduler."""
RESPONSE_TIMEOUT_S: Final = 120
"""A connected scheduler that does not respond within this time counts as lost."""
POLL_S: Final = 2
"""How often to check that the scheduler has workers while no results arrive."""
RETRIES: Final = 2
_RUN_LOCK: Final = Lock()
"""Serializes runs: a worker's threads share modules, and two studies may send different versions of a protocol."""
_WORKER_FLAGS: Final = "--nworkers -1 --nthreads 1"
"""A process per core. With ``--nworkers auto``, Dask ignores ``--nthreads`` and starts far fewer processes."""
_ADDRESS_HINT: Final = "give the address that `dask scheduler` prints, such as tcp://10.0.0.1:8786"


class ClusterFailed(ConfigError):
    """The cluster cannot finish the experiment. The runs that it did finish are saved."""


class Cluster:
    """A connection to the Dask scheduler at ``address``. ``announce`` is told of missing workers and idle threads.

    It implements ``Workers``. A task that, despite retries, runs out of memory or kills its worker ends without its
    simulations. ``worker_versions`` collects the package versions of the workers that returned results.
    """

    def __init__(self, address: str, announce: Callable[[str], None] = lambda _text: None) -> None:
        try:
            import distributed
        except ImportError as error:
            raise ConfigError("--dask: Dask is not installed: pip install distributed") from error
        if re.search(r":\d+$", address) is None:
            raise ConfigError(f"--dask {address}: {_ADDRESS_HINT}")
        try:
            self._client: Any = distributed.Client(address, timeout=CONNECT_TIMEOUT_S, set_as_default=False)
        except (OSError, ValueError) as error:
            raise ConfigError(f"--dask {address}: cannot connect to the scheduler; {_ADDRESS_HINT}") from error
        self._address = address
        self._announce = announce
        self._has_noted_threads = False
        self._pending: dict[Any, Call] = {}
        self._done: SimpleQueue[Any] = SimpleQueue()
        self._errors: list[str] = []
        self.worker_versions: list[dict[str, str]] = []

    def processes(self, tasks: int) -> int:
        return min(tasks, max(1, self._count_workers()))

    def _count_workers(self) -> int:
        """Also announce idle threads, once."""
        with self._connected():
            threads = self._client.nthreads(callback_timeout=RESPONSE_TIMEOUT_S).values()
        if sum(threads) > len(threads) and not self._has_noted_threads:
            self._has_noted_threads = True
            used = f"only {len(threads):,} of the workers' {sum(threads):,} threads can work"
            self._announce(f"{used}, because a process executes one run at a time; start them with {_WORKER_FLAGS}")
        return len(threads)

    def close(self) -> None:
        """Disconnect, leaving the cluster running."""
        log = logging.getLogger("distributed.client")
        # Suppress the traceback that Dask logs when a reconnecting client is closed. ClusterFailed reports the cause.
        before = log.disabled
        log.disabled = self._client.status != "running"
        try:
            self._client.close()
        finally:
            log.disabled = before

    def start(self, store: Store, calls: Sequence[Call]) -> None:
        with self._connected():
            # The user's source files are sent once, not with each task.
            code = self._client.submit(bytes, msgspec.msgpack.encode((package_hash(), pinned_snapshots())))
            for call in calls:
                work = partial(_simulated_files, call.work, store, call.task)
                future = self._client.submit(work, code, pure=False, priority=call.task.weight, retries=RETRIES)
                call.is_started = True
                self._pending[future] = call
                future.add_done_callback(self._done.put)

    def finish_one(self, store: Store) -> Call:
        """A task that fails does not stop the others. ``ClusterFailed`` follows the last of them."""
        import distributed

        assert store.path is not None
        while self._pending:
            future = self._next()
            call = self._pending.pop(future)
            with self._connected():
                error = future.exception()
                response = future.result() if error is None or future.cancelled() else None

            if response is not None:
                files, package_versions = response
                if package_versions not in self.worker_versions:
                    self.worker_versions.append(package_versions)
                for name, data in files.items():
                    write_atomically(store.path / Path(name).name, data)
            elif not isinstance(error, distributed.KilledWorker | MemoryError):
                self._errors.append(f"a worker cannot simulate a run: {error}")
                continue
            call.result = call.work(store.closed(), call.task)
            return call
        raise ClusterFailed(f"--dask: {self._errors[0]}")

    def stop(self) -> None:
        for future in self._pending:
            future.release()
        self._pending.clear()
        self._done = SimpleQueue()

    def _next(self) -> Any:
        """Wait for the next completed future."""
        was_empty = False
        while True:
            with suppress(Empty):
                future = self._done.get(timeout=POLL_S)
                if not self.worker_versions:  # the workers may have only just joined
                    self._count_workers()
                return future
            is_empty = not self._count_workers()
            if is_empty and not was_empty:
                self._announce(f"waiting for workers: start some with `dask worker {self._address} {_WORKER_FLAGS}`")
            was_empty = is_empty

    @contextmanager
    def _connected(self) -> Iterator[None]:
        """Convert the various exceptions by which Dask reports a lost scheduler to ``ClusterFailed``."""
        try:
            yield
        except Exception as error:
            if self._client.status == "running" and not isinstance(error, OSError | CancelledError):
                raise
            raise ClusterFailed(f"--dask {self._address}: the scheduler was lost or cancelled the runs") from error


def _simulated_files(
    work: Callable[[Store, Any], Any], store: Store, task: Any, code: bytes
) -> tuple[dict[str, bytes], dict[str, str]]:
    """Execute ``task`` on a worker. ``code`` holds the user's sources as bytes, which Dask passes on unchanged."""
    package, sources = msgspec.msgpack.decode(code, type=tuple[str, dict[str, Snapshot]])
    if package != package_hash():
        raise ConfigError("it has a different version of consensus-bench; install this version and restart it")
    with _RUN_LOCK, pinned(sources), TemporaryDirectory() as folder:
        work(replace(store, path=Path(folder)), task)
        operations_first = sorted(Path(folder).iterdir(), reverse=True)
        return {file.name: file.read_bytes() for file in operations_first}, versions()
