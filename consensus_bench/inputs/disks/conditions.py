"""The conditions under which a report was measured, and the checks that they pass in every format."""

from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError

FIO_COMMAND: Final = "fio --name=wal --rw=write --bs=4k --size=20m --ioengine=sync --fdatasync=1"
_ONE_TO_ONE: Final = 1.5
"""Writes and syncs alternate if their numbers are within this factor."""
_MAX_BLOCK_BYTES: Final = 64 << 10
_FEW_SYNCS: Final = 100
_BRIEF_S: Final = 1
_BRIEF_SYNCS: Final = 1000
"""A measurement is too brief if it is below both of these. A fast disk finishes a usual job within a second."""


class Conditions(NamedTuple):
    """A log syncs each small write before it starts the next. A value that the report does not give is None."""

    syncs: float | None = None
    seconds: float | None = None
    writes_per_sync: float | None = None
    in_flight: int | None = None
    block_bytes: float | None = None
    error: str = ""
    fault: str = ""
    """Another reason why the times are not those of an fsync."""

    def described(self) -> list[str]:
        """The known conditions, for the line that says how the file was read."""
        formats = (
            (self.syncs, "{:,.0f} syncs"),
            (self.seconds, "over {:,.6g} s"),
            (self.writes_per_sync, "writes per sync: {:.2g}"),
            (self.in_flight, "{} in flight"),
            (self.block_bytes, "blocks of {:,.0f} bytes"),
        )
        return [text.format(value) for value, text in formats if value is not None]

    def checked(self, advice: str = f"measure with: {FIO_COMMAND}") -> list[str]:
        """Return the warnings. Times that are not those of a log's fsync raise ``ConfigError``."""
        per_sync = 1 if self.writes_per_sync is None else self.writes_per_sync
        faults = [f"the measurement failed with {self.error}"] if self.error else []
        if self.fault:
            faults.append(self.fault)
        if per_sync > _ONE_TO_ONE:
            faults.append(f"has {round(per_sync, 1):,g} writes per sync, but a log syncs every write")
        doubts = []
        if per_sync < 1 / _ONE_TO_ONE:
            doubts.append(f"{100 * (1 - per_sync):.0f} % of the syncs follow no write, so they are too fast")
        if self.in_flight and self.in_flight > 1:
            doubts.append(f"up to {self.in_flight} concurrent writes were in flight, so the times include queueing")
        if self.block_bytes and self.block_bytes > _MAX_BLOCK_BYTES:
            doubts.append(f"blocks of {self.block_bytes / 1024:,.0f} KiB take longer to sync than a log's small writes")
        if self.syncs and self.syncs < _FEW_SYNCS:
            doubts.append(f"{self.syncs:g} fsyncs are too few for a p99")
        elif self.syncs and self.seconds and self.seconds < _BRIEF_S and self.syncs < _BRIEF_SYNCS:
            doubts.append(f"{self.seconds:.2g} s are too short to show the disk's stalls")
        if faults:
            raise ConfigError("; ".join([*faults, *doubts, advice]))
        return [f"{doubt}; {advice}" for doubt in doubts]
