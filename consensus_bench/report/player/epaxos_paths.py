"""Says which commands conflict in EPaxos, and why a command leader takes the fast or the slow path.

A reason rests on what the replica held, received and sent, so it never cites a rule that a broken protocol skipped.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from consensus_bench.contract import Command, Entry, interferes
from consensus_bench.contract.text import joined
from consensus_bench.report.player.epaxos_messages import InstanceId, Statement, statements_in
from consensus_bench.report.player.wording import dotted

Log: TypeAlias = Mapping[Any, Entry]
type _Round = tuple[int, InstanceId, Any]
"""A replica, an instance and a ballot."""
_MAX_NAMED: Final = 3


class Event(NamedTuple):
    """A handler call at replica ``me``, with its log ``before`` and ``after``. Both are None if they were not read.

    By row, the replica may know the instances up to ``known`` although its log lacks them. None means any instance.
    """

    me: int
    source: int
    received: Any
    sent: Sequence[Any]
    notes: Sequence[str]
    executed: Sequence[Command]
    before: Log | None = None
    after: Log | None = None
    known: Sequence[int] | None = None


class Reason(NamedTuple):
    """A sentence ``about`` commands. A later reason with the same ``fact`` outdates it.

    If it explains a slow path, ``conflicts`` has the commands that caused it.
    """

    text: str
    about: Sequence[Command]
    fact: object = None
    is_slow_path: bool = False
    conflicts: Sequence[Command] = ()


class Names:
    """Names replicas, commands and instances. ``proposed`` has the command that was proposed in each instance."""

    def __init__(self, replicas: Sequence[str], command: Callable[[Command], str], focus: Collection[Command]) -> None:
        self.replicas = replicas
        self.command = command
        self._focus = focus
        self.proposed: dict[InstanceId, Command] = {}

    def command_in(self, instance: InstanceId, log: Log | None) -> Command | None:
        """Return the command that ``log`` has in an instance, or else the proposed one."""
        entry = log.get(instance) if log else None
        return entry.command if entry and entry.command else self.proposed.get(instance)

    def instances(self, instances: Sequence[InstanceId], log: Log | None) -> str:
        """Name the first few instances by their commands, where these are known. Focused ones come first."""
        ordered = sorted(instances, key=lambda instance: self.command_in(instance, log) not in self._focus)
        names = []
        for instance in ordered[:_MAX_NAMED]:
            command = self.command_in(instance, log)
            if command is None or command.kind == "noop":
                names.append(f"instance {dotted(instance)}")
            else:
                names.append(self.command(command))
        more = len(instances) - len(names)
        return joined([*names, f"{more} more"] if more else names)

    def group(self, replicas: Iterable[int]) -> str:
        """Name several replicas."""
        return joined([self.replicas[replica] for replica in sorted(replicas)])


class Paths:
    """Follows the proposals and votes of all replicas. ``options`` are those of the protocol."""

    def __init__(self, names: Names, options: Mapping[str, Any]) -> None:
        self._names = names
        self._compares_votes = options.get("rules") == "sosp13"  # with each other, instead of with the proposal
        self._leader_votes_late = bool(options.get("toq"))
        self._proposals: dict[_Round, Statement] = {}
        """The proposals that each replica has sent or received."""
        self._latest: dict[tuple[int, InstanceId], _Round] = {}
        """Each replica's last own proposal in an instance, until it takes a path."""
        self._votes: dict[_Round, dict[int, Statement]] = defaultdict(dict)
        self._said: set[tuple[str, _Round]] = set()

    def explain(self, event: Event) -> Iterator[Reason]:
        """Add the next event, and yield its reasons. A repeated message has none."""
        me = event.me
        for each in statements_in(event.received):
            if each.kind == "proposal":
                self._add_proposal(me, each)
            elif each.kind == "vote":
                self._votes[me, each.instance, each.ballot].setdefault(event.source, each)

        for message in event.sent:
            new = [each for each in statements_in(message) if self._is_new(me, each)]
            if new and (reason := self._reason(event, new)) is not None:
                yield reason

    def _add_proposal(self, me: int, proposal: Statement) -> None:
        self._proposals.setdefault((me, proposal.instance, proposal.ballot), proposal)
        if proposal.command is not None and proposal.command.kind != "noop":
            self._names.proposed[proposal.instance] = proposal.command

    def _is_new(self, me: int, statement: Statement) -> bool:
        key = (statement.kind, (me, statement.instance, statement.ballot))
        is_new = key not in self._said
        self._said.add(key)
        return is_new

    def _reason(self, event: Event, batch: list[Statement]) -> Reason | None:
        me = event.me
        first = batch[0]
        if first.kind == "proposal":
            for each in batch:
                self._add_proposal(me, each)
                self._latest[me, each.instance] = (me, each.instance, each.ballot)
            return self._proposal(event, batch)
        if first.kind == "vote":
            return self._vote(event, batch)
        if first.kind in ("recover", "validate"):
            return None

        rounds = [self._latest.pop((me, each.instance), None) for each in batch]
        if first.kind == "accept":
            return self._slow_path(event, batch)
        if "fast_path" in event.notes and rounds[0] is not None:
            return self._fast_path(event, batch, rounds[0])
        return None

    # Conflicts.

    def _proposal(self, event: Event, batch: list[Statement]) -> Reason | None:
        log = event.before or {}
        latest = [each for each in enumerate(batch[0].deps) if each in log]
        conflicts = self._conflicting(latest, batch, log)
        if not conflicts or _is_noop(batch[0]):
            return None
        which = "it as a dependency" if len(conflicts) == 1 else "them as dependencies"
        return self._about(event, batch, f"{self._knows(conflicts, batch, log)}, and proposes {which}")

    def _vote(self, event: Event, batch: list[Statement]) -> Reason | None:
        vote = batch[0]
        proposal = self._proposals.get((event.me, vote.instance, vote.ballot))
        log = event.before
        if proposal is None or log is None or _is_noop(proposal):
            return None
        if vote.instance in log and log[vote.instance].command:  # it may be repeating a vote of long ago
            return None

        subject = self._subject(batch)
        added = _added(proposal, [vote])
        conflicts = self._conflicting([each for each in added if each in log], batch, log)
        if conflicts:
            which = "it as a dependency" if len(conflicts) == 1 else "them as dependencies"
            return self._about(event, batch, f"{self._knows(conflicts, batch, log)}, and adds {which}")
        if added:
            known = self._names.instances(added, log)
            return self._about(event, batch, f"adds {known} to the dependencies of {subject}")
        if vote.deps and vote.seq != proposal.seq:
            return self._about(event, batch, f"adds no dependency to {subject}, but raises its sequence number")

        omitted = [at for at, entry in log.items() if entry.command and not proposal.depends_on(at)]
        if self._conflicting(omitted, batch, log):
            return None
        return self._about(event, batch, f"knows no further conflict with {subject}, and adds no dependency")

    def _knows(self, conflicts: list[InstanceId], batch: list[Statement], log: Log) -> str:
        verb = "conflicts" if len(conflicts) == 1 else "conflict"
        return f"knows {self._names.instances(conflicts, log)}, which {verb} with {self._subject(batch)}"

    def _conflicting(
        self, instances: Iterable[InstanceId], batch: list[Statement], log: Log | None
    ) -> list[InstanceId]:
        """Return those of ``instances`` whose command conflicts with one of the batch."""
        own = self._commands(batch)
        commands = {instance: self._names.command_in(instance, log) for instance in instances}
        return [at for at, other in commands.items() if other and any(interferes(other, each) for each in own)]

    # The choice of a path.

    def _slow_path(self, event: Event, batch: list[Statement]) -> Reason | None:
        accept = batch[0]
        key = (event.me, accept.instance, accept.ballot)
        proposal = self._proposals.get(key)
        if ("recover", key) in self._said:
            return self._recovery(event, batch)
        if proposal is None:  # it precedes the recording
            return None

        votes = self._counted_votes(key)
        dissenters = self._dissenters(proposal, votes)
        members = [peer for peer in range(len(self._names.replicas)) if proposal.quorum >> peer & 1]
        silent = [peer for peer in members if peer != event.me and peer not in votes]
        conflicts: list[InstanceId] = []
        if dissenters:
            difference, conflicts = self._difference(event, batch, proposal, dissenters)
            cause = f", because {difference}"
        elif silent and not self._leader_votes_late:  # its own vote is in no message, and may differ
            cause = f": no vote differs, but it stops waiting for {self._names.group(silent)}"
        else:
            cause = ""

        commands = [self._names.command_in(instance, event.after) for instance in conflicts]
        reason = self._about(event, batch, f"takes the slow path for {self._subject(batch)}{cause}")
        return reason._replace(is_slow_path=True, conflicts=[each for each in commands if each])

    def _recovery(self, event: Event, batch: list[Statement]) -> Reason:
        accept = batch[0]
        instance = f"instance {dotted(accept.instance)}"
        if _is_noop(accept):
            return self._about(event, batch, f"proposes a no-op in {instance}, which it is recovering")
        phrase = f"takes the slow path for {self._subject(batch)}, because it is recovering {instance}"
        return self._about(event, batch, phrase)._replace(is_slow_path=True)

    def _fast_path(self, event: Event, batch: list[Statement], key: _Round) -> Reason | None:
        proposal = self._proposals[key]
        votes = self._counted_votes(key)
        dissenters = self._dissenters(proposal, votes)
        matching = votes.keys() - dissenters.keys()
        takes = f"takes the fast path for {self._subject(batch)}"
        if dissenters and (not matching or batch[0].deps != proposal.deps):
            difference, _ = self._difference(event, batch, proposal, dissenters)
            return self._about(event, batch, f"{takes}, although {difference}")
        if not matching:
            return None
        voters = self._names.group(matching)
        if not _added(proposal, [votes[peer] for peer in matching]):
            return self._about(event, batch, f"{takes}: {voters} added no dependency")
        return self._about(event, batch, f"{takes}: it adopts the dependencies from {voters}")

    def _counted_votes(self, key: _Round) -> dict[int, Statement]:
        """Return the votes of the fast quorum, each with its attributes."""
        proposal = self._proposals[key]
        votes = self._votes[key].items()
        return {peer: vote if vote.deps else proposal for peer, vote in votes if proposal.quorum >> peer & 1}

    def _dissenters(self, proposal: Statement, votes: dict[int, Statement]) -> dict[int, Statement]:
        """Return the votes that rule out the fast path."""
        if self._compares_votes:
            return votes if len({(vote.deps, vote.seq) for vote in votes.values()}) > 1 else {}
        return {peer: vote for peer, vote in votes.items() if (vote.deps, vote.seq) != (proposal.deps, proposal.seq)}

    def _difference(
        self, event: Event, batch: list[Statement], proposal: Statement, votes: dict[int, Statement]
    ) -> tuple[str, list[InstanceId]]:
        """Describe how the votes differ, and return the conflicting instances among the differences."""
        voters = self._names.group(votes)
        if self._compares_votes:
            shared = tuple(map(min, zip(*(vote.deps for vote in votes.values()), strict=False)))
            added = _added(proposal._replace(deps=shared), votes.values())
            deed = f"the votes of {voters} differ in"
        else:
            added = _added(proposal, votes.values())
            deed = f"{voters} added"

        if not added:
            return f"{deed} {'the' if self._compares_votes else 'to the'} sequence number", []
        conflicts = self._conflicting(added, batch, event.after)
        named = conflicts or added
        noun = "a dependency" if len(named) == 1 else "dependencies"
        text = f"{deed} {noun} on {self._names.instances(named, event.after)}"
        if conflicts:
            text += f", which {'conflicts' if len(conflicts) == 1 else 'conflict'} with it"
        return text, conflicts

    # Sentences.

    def _commands(self, batch: list[Statement]) -> list[Command]:
        commands = (self._names.proposed.get(each.instance, each.command) for each in batch)
        return [command for command in commands if command is not None and command.kind != "noop"]

    def _subject(self, batch: list[Statement]) -> str:
        return f"a batch of {len(batch)}" if len(batch) > 1 else self._names.instances([batch[0].instance], None)

    def _about(self, event: Event, batch: list[Statement], phrase: str) -> Reason:
        return Reason(f"{self._names.replicas[event.me]} {phrase}.", self._commands(batch))


def _added(proposal: Statement, votes: Iterable[Statement]) -> list[InstanceId]:
    """Return the last dependency of each row in which a vote goes beyond the proposal."""
    return sorted({last for vote in votes for last in enumerate(vote.deps) if not proposal.depends_on(last)})


def _is_noop(statement: Statement) -> bool:
    return statement.command is not None and statement.command.kind == "noop"
