"""A minimal Raft with leader election and log replication (docs/guide/adding-a-protocol.md)."""

from consensus_bench.contract import NOOP, Command, Entry, Message, Replica, View, ns
from consensus_bench.protocols.common.quorums import majority
from consensus_bench.protocols.common.sessions import Sessions


class RequestVote(Message, frozen=True):
    term: int
    last: tuple[int, int]  # term and index of the candidate's last entry


class Vote(Message, frozen=True):
    term: int


class Forward(Message, frozen=True):
    command: Command


class Append(Message, frozen=True):
    term: int
    previous: tuple[int, int]  # term and index of the entry before `entries`
    entries: tuple[tuple[int, Command], ...]
    commit_index: int


class AppendReply(Message, frozen=True):
    term: int
    success: bool
    index: int  # the sender's log matches the leader's up to here


class MiniRaft(Replica):
    __slots__ = (
        "commit_index", "leader", "log", "match_index", "next_index", "queued", "sessions", "term", "voted_for", "votes"
    )  # fmt: skip
    name = "mini-raft"
    messages = (RequestVote, Vote, Forward, Append, AppendReply)
    durable = ("term", "voted_for", "log")
    adopts = "log"
    executes_only_chosen = True  # only durable copies count towards a commit, the leader's own too

    @classmethod
    def responds_on_quorum(cls, options):
        return cls.executes_only_chosen  # as in raft, a response need not wait for this replica's pending writes

    def __init__(self, me, cluster, options):
        super().__init__(me, cluster, options)
        self.term, self.voted_for, self.leader = 0, None, None
        self.log = [(0, NOOP)]  # (term, command); index 0 is a sentinel
        self.commit_index = 0
        self.votes, self.next_index, self.match_index = set(), [], []
        self.sessions = Sessions()
        self.queued = []  # requests that wait for a leader

    def on_start(self, ctx):
        if self.me == self.cluster.first_leader:
            self.become_candidate(ctx)
        self.reset_timer(ctx)

    def recover(self, ctx, disk):
        self.term, self.voted_for = disk.get("vote", (0, None))
        while len(self.log) in disk:
            self.log.append(disk[len(self.log)])
        self.reset_timer(ctx)

    def on_timer(self, ctx, name):
        if name == "heartbeat":
            self.replicate(ctx)
        else:
            self.become_candidate(ctx)
        self.reset_timer(ctx)

    def reset_timer(self, ctx):
        if self.leader == self.me:
            ctx.cancel_timer("election")
            ctx.set_timer("heartbeat", ns(self.options.heartbeat_ms))
        else:
            ctx.cancel_timer("heartbeat")
            ctx.set_timer("election", *map(ns, self.options.election_timeout_ms))

    def save_vote(self, ctx, term, voted_for):
        self.term, self.voted_for = term, voted_for
        ctx.persist("vote", (term, voted_for))

    def update_term(self, ctx, term):
        """Step down if ``term`` is newer. Return whether it is the current term."""
        if term > self.term:
            was_leader = self.leader == self.me
            self.leader, self.votes = None, set()
            self.save_vote(ctx, term, None)
            if was_leader:
                self.reset_timer(ctx)
        return term == self.term

    def entry_id(self, index):
        return (self.log[index][0], index) if index < len(self.log) else None

    def become_candidate(self, ctx):
        self.leader, self.votes = None, set()
        self.save_vote(ctx, self.term + 1, self.me)
        ctx.note("suspected")
        ctx.broadcast(self.others, RequestVote(self.term, self.entry_id(len(self.log) - 1)))
        ctx.send(self.me, Vote(self.term))  # arrives once the vote is durable

    def on_request_vote(self, ctx, source, message):
        up_to_date = message.last >= self.entry_id(len(self.log) - 1)
        if self.update_term(ctx, message.term) and up_to_date and self.voted_for in (None, source):
            self.save_vote(ctx, self.term, source)
            ctx.send(source, Vote(self.term))
            self.reset_timer(ctx)

    def on_vote(self, ctx, source, message):
        # A leader that restarts has entries of this term, and must not win it a second time.
        if message.term == self.term and self.leader is None and self.log[-1][0] < self.term:
            self.votes.add(source)
            if len(self.votes) >= majority(self.cluster.size):
                self.leader = self.me
                self.next_index, self.match_index = [len(self.log)] * self.cluster.size, [0] * self.cluster.size
                ctx.note("elected")
                self.propose(ctx, NOOP)  # commits the entries of earlier terms
                self.submit_queued(ctx)
                self.reset_timer(ctx)

    def on_request(self, ctx, command):
        if self.sessions.executed(command):
            ctx.answer(command)
        elif self.leader == self.me:
            self.propose(ctx, command)
        elif self.leader is not None:
            ctx.send_unsynced(self.leader, Forward(command))
        elif command not in self.queued:
            self.queued.append(command)

    def submit_queued(self, ctx):
        while self.queued:
            self.on_request(ctx, self.queued.pop(0))

    def on_forward(self, ctx, source, message):
        self.on_request(ctx, message.command)

    def propose(self, ctx, command):
        self.write(ctx, len(self.log), (self.term, command))
        self.replicate(ctx)
        ctx.send(self.me, AppendReply(self.term, True, len(self.log) - 1))

    def write(self, ctx, index, entry):
        """Store ``entry`` at ``index`` and delete all later entries."""
        for later in range(index + 1, len(self.log)):
            ctx.forget(later)
        self.log[index:] = [entry]
        ctx.persist(index, entry)

    def replicate(self, ctx):
        # The followers write while the leader does, once an entry of this term would survive its restart (see on_vote).
        send = ctx.send_unsynced if self.match_index[self.me] else ctx.send
        for peer in self.others:
            first, self.next_index[peer] = self.next_index[peer], len(self.log)
            send(peer, Append(self.term, self.entry_id(first - 1), tuple(self.log[first:]), self.commit_index))

    def on_append(self, ctx, source, message):
        if current := self.update_term(ctx, message.term):
            self.leader = source
            self.submit_queued(ctx)
            self.reset_timer(ctx)
        _, index = message.previous
        if not current or self.entry_id(index) != message.previous:
            ctx.send(source, AppendReply(self.term, False, self.commit_index))
            return
        for term, command in message.entries:
            index += 1
            if self.entry_id(index) != (term, index):
                self.write(ctx, index, (term, command))
        ctx.send(source, AppendReply(self.term, True, index))
        self.commit(ctx, min(message.commit_index, index))

    def on_append_reply(self, ctx, source, message):
        if not self.update_term(ctx, message.term) or self.leader != self.me:
            return
        self.match_index[source] = max(self.match_index[source], message.index)
        if not message.success:
            self.next_index[source] = self.match_index[source] + 1
        index = sorted(self.match_index)[-majority(self.cluster.size)]
        if self.log[index][0] == self.term:
            self.commit(ctx, index)

    def commit(self, ctx, index):
        while self.commit_index < index:
            self.commit_index += 1
            _, command = self.log[self.commit_index]
            ctx.commit(self.commit_index, command)
            if command != NOOP and self.sessions.add(command):
                ctx.execute(command)
                if self.leader == self.me:
                    ctx.answer(command)

    def view(self):
        entries = {
            index: Entry("executed" if index <= self.commit_index else "accepted", command, ballot=(term, 0))
            for index, (term, command) in enumerate(self.log[1:], 1)
        }
        return View(entries, ballot=(self.term, 0), leader=self.leader)
