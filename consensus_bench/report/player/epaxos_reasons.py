"""The reasons in the captions of EPaxos: those of epaxos_paths.py, and what a committed command waits for.

Traces and simulated runs both pass their events through ``EPaxosReasons``.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import islice, pairwise
from typing import Any, Final

from consensus_bench.contract import Command, Entry, interferes
from consensus_bench.report.player.epaxos_messages import InstanceId, Statement, statements_in
from consensus_bench.report.player.epaxos_paths import Event, Log, Names, Paths, Reason

_MAX_PER_KIND: Final = 2
"""One event may concern a whole backlog. It gets at most this many reasons for paths, and as many for execution."""
_UNCOMMITTED: Final = ("preaccepted", "accepted")
_DECIDED: Final = ("committed", "executed")


class EPaxosReasons:
    """Explains the events of all replicas, in order. If ``focus`` is not empty, only its commands get reasons."""

    def __init__(
        self,
        replicas: Sequence[str],
        name: Callable[[Command], str],
        options: Mapping[str, Any],
        focus: Collection[Command] = (),
    ) -> None:
        self._names = Names(replicas, name, focus)
        self._paths = Paths(self._names, options)
        self._focus = set(focus)
        self._is_pairwise = options.get("execution_order") == "pairwise"
        self._commits: list[dict[InstanceId, Statement]] = [{} for _ in replicas]
        """The decisions that each replica has sent or received."""
        self._seen: list[set[InstanceId]] = [set() for _ in replicas]
        """The instances whose command a replica may know without having voted."""

    def explain(self, event: Event) -> list[Reason]:
        """Add the next event, and return its reasons."""
        self._remember(event)
        paths = [reason for reason in self._paths.explain(event) if self._is_wanted(reason.about)]
        return [*paths[:_MAX_PER_KIND], *islice(self._execution(event), _MAX_PER_KIND)]

    def _is_wanted(self, commands: Sequence[Command]) -> bool:
        return not self._focus or not self._focus.isdisjoint(commands)

    def _remember(self, event: Event) -> None:
        for message in (event.received, *event.sent):
            for each in statements_in(message):
                if each.kind == "commit":
                    self._commits[event.me].setdefault(each.instance, each)
                elif each.kind == "validate" or (each.kind == "proposal" and each.instance[0] == event.me):
                    self._seen[event.me].add(each.instance)

    def _execution(self, event: Event) -> Iterator[Reason]:
        before = event.before
        after = event.after
        if before is None or after is None:
            return

        executed: dict[Command, Statement] = {}
        for instance, entry in after.items():
            commit = self._commits[event.me].get(instance)
            command = entry.command
            was = _status(before, instance)
            if commit is None or command is None or command.kind == "noop" or was == entry.status:
                continue

            phrase = ""
            if entry.status == "committed" and self._is_wanted([command]):
                phrase = self._wait(event, commit, command, after)
            elif entry.status == "executed" and command in event.executed:
                executed.setdefault(command, commit)
                phrase = self._release(event, commit, command, before, after) if self._is_wanted([command]) else ""
            if phrase:
                yield Reason(f"{self._names.replicas[event.me]} {phrase}.", [command], (event.me, instance))

        yield from islice(self._cycles(event, executed), 1)

    def _wait(self, event: Event, commit: Statement, command: Command, log: Log) -> str:
        """Name the dependencies that hold up a committed command, by preference those that are least advanced."""
        unexecuted = self._unexecuted(commit, log)
        conflicting = [at for at in unexecuted if _conflicts(log[at], command)]
        candidates = {
            "not committed here": [at for at in conflicting if log[at].status in _UNCOMMITTED],
            "not in its log": self._missing(event, commit, log),
            "committed but not executed": [at for at in conflicting if self._comes_first(event.me, at, commit)],
            "still being recovered": [at for at in unexecuted if _is_in_recovery(log[at])],
        }
        cannot = f"cannot execute {self._names.command(command)} yet"
        for state, instances in candidates.items():
            if instances:
                names = self._names.instances(instances, log)
                return f"{cannot}: it depends on {names}, which {'is' if len(instances) == 1 else 'are'} {state}"
        return cannot

    def _unexecuted(self, commit: Statement, log: Log) -> list[InstanceId]:
        """Return the unexecuted dependencies in ``log``. The pairwise order ignores later instances of the same row."""
        row, number = commit.instance
        pending = [at for at, entry in log.items() if entry.status != "executed" and commit.depends_on(at)]
        if self._is_pairwise:
            pending = [at for at in pending if at[0] != row or at[1] < number]
        return sorted(at for at in pending if at != commit.instance)

    def _missing(self, event: Event, commit: Statement, log: Log) -> list[InstanceId]:
        """Return the last dependency of each row whose command the replica lacks. It may or may not conflict."""
        missing: list[InstanceId] = []
        for row, (last, known) in enumerate(zip(commit.deps, event.known or (), strict=False)):
            instances = ((row, number) for number in range(last, known, -1))
            lacking = (at for at in instances if not (at in log and log[at].command) and at not in self._seen[event.me])
            missing += islice(lacking, 1)
        return missing

    def _comes_first(self, me: int, dependency: InstanceId, commit: Statement) -> bool:
        """Whether a committed dependency is known to keep its edge. The pairwise order drops one of two mutual ones."""
        other = self._commits[me].get(dependency)
        if other is None:
            return False
        is_mutual = other.depends_on(commit.instance) and dependency[0] != commit.instance[0]
        return not (self._is_pairwise and is_mutual) or (other.seq, dependency) < (commit.seq, commit.instance)

    def _release(self, event: Event, commit: Statement, command: Command, before: Log, after: Log) -> str:
        """Name what ends the wait of a command, or the dependency for which it should have waited."""
        name = self._names.command(command)
        uncommitted = [at for at in self._unexecuted(commit, after) if after[at].status in _UNCOMMITTED]
        skipped = [at for at in uncommitted if _conflicts(after[at], command)]
        if skipped and event.known is not None:
            dependency = self._names.instances(skipped, after)
            return f"executes {name}, although it has not committed its dependency {dependency}"
        if _status(before, commit.instance) != "committed":
            return ""

        news = [at for at in after if _progress(after, at) > _progress(before, at)]
        if len(news) > 1:  # of a batch, only the conflicting commands certainly matter
            news = [at for at in news if _conflicts(after[at], command) and _status(after, at) in _DECIDED]
        if not news:
            return ""
        direct = [at for at in news if commit.depends_on(at)]
        waited = "which waited" if direct else "whose dependencies waited"
        return f"can now execute {name}, {waited} for {self._names.instances(direct or news, after)}"

    def _cycles(self, event: Event, executed: Mapping[Command, Statement]) -> Iterator[Reason]:
        """Explain the order of two commands that depend on each other, if their attributes account for it."""
        for first, second in pairwise(command for command in event.executed if command in executed):
            one = executed[first]
            other = executed[second]
            is_cycle = interferes(first, second) and one.depends_on(other.instance) and other.depends_on(one.instance)
            is_by_seq = one.instance[0] != other.instance[0] and (one.seq, one.instance) < (other.seq, other.instance)
            if is_cycle and is_by_seq and self._is_wanted([first, second]):
                lower = "sequence number" if one.seq < other.seq else "instance"
                pair = f"{self._names.command(first)} before {self._names.command(second)}"
                cause = f"they depend on each other, and the lower {lower} goes first"
                yield Reason(f"{self._names.replicas[event.me]} executes {pair}: {cause}.", [first, second])


def _conflicts(entry: Entry, command: Command) -> bool:
    return entry.command is not None and interferes(entry.command, command)


def _is_in_recovery(entry: Entry) -> bool:
    """Whether the replica has only promised, or has voted for a no-op that the original command may yet replace."""
    return entry.status not in _DECIDED and (entry.command is None or entry.command.kind == "noop")


def _status(log: Log, instance: InstanceId) -> str:
    return log[instance].status if instance in log else ""


def _progress(log: Log, instance: InstanceId) -> int:
    """Count the steps that can end another command's wait: the instance becomes known, and then committed."""
    status = _status(log, instance)
    return (status in (*_UNCOMMITTED, *_DECIDED)) + (status in _DECIDED)
