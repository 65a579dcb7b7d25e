# ---
# jupyter:
#   jupytext:
#     text_representation:
#       extension: .py
#       format_name: percent
#   kernelspec:
#     display_name: Python 3
#     language: python
#     name: python3
# ---

# %% [markdown]
# # Break Paxos
#
# In this lesson you remove one rule of Paxos at a time, predict the consequence, and let a model checker find the
# shortest execution that goes wrong. Then you write the rule yourself. The lesson has three parts:
#
# 1. Dueling proposers: why Paxos is safe but may never finish.
# 2. A promise that was not on disk: what an acceptor must remember after a crash.
# 3. The leader transition: what a new Multi-Paxos leader must do before it serves clients.
#
# It accompanies sections 2 and 3 of Lamport's *Paxos Made Simple* (2001). To run it, install the package into the
# kernel's environment with `pip install .` in a clone. Every cell can be edited and run again.
#
# Each part also has a level in [the game](../docs/guide/play.md), in which you find the execution yourself.

# %%
import os

os.environ["CONSENSUS_BENCH_PURE"] = "1"  # step through the Python classes, even if the compiled engine is installed

from consensus_bench import explore, view
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.protocols.basic_paxos import Accepted, BasicPaxos
from consensus_bench.protocols.multi_paxos import MultiPaxos

# %% [markdown]
# ## The protocol
#
# Three replicas must choose one value. Each is an *acceptor*, and becomes a *proposer* when a client sends it a
# request. Each attempt has a unique *ballot*, written `round.replica`, so 1.0 < 1.1 < 2.0.
#
# | Phase | Message | Rule |
# |:--|:--|:--|
# | 1a | `Prepare` | The proposer picks a ballot above all that it has seen. |
# | 1b | `Promise` | An acceptor promises to reject lower ballots, and reports the last value that it accepted. |
# | 2a | `Accept` | Once a majority has promised, the proposer sends the highest-ballot reported value, or its own. |
# | 2b | `Accepted` | An acceptor accepts the value, unless it has promised a higher ballot. |
#
# A value is *chosen* when a majority has accepted it at one ballot. **Agreement** means that at most one value is ever
# chosen. First, look at a run in which nothing goes wrong. The player opens at its end: press the play button, or click
# the player and use the arrow keys. Each card shows a replica's ballot, its accepted value and its disk.
#
# **Play** [intact Paxos](../docs/guide/play.md#levels): `consensus-bench break --play basic-paxos`

# %%
view("basic-paxos")

# %% [markdown]
# `explore` checks agreement for every way in which the network can delay, reorder, duplicate and drop messages.
# Here, one client asks replica 0 for `x=1`, and another asks replica 1 for `x=2`. Traces call these writes `swap`.

# %%
# To keep the search small, each proposer tries once, and messages that are not in the table are dropped.
small = {"ballots": 2, "timeouts": 0, "lost": ["Nack", "Decided", "Query"]}
explore(BasicPaxos, **small)

# %% [markdown]
# ## 1. Dueling proposers
#
# That search shows that two values are never chosen (*safety*). It does not show that a value is always chosen
# (*liveness*). In the next cell you control the network. Replica 2 is slow, but replicas 0 and 1 form a majority.
#
# **Predict:** each proposer's `Prepare` arrives between the two phases of the other. Which value is chosen?

# %%
network = ManualNetwork("basic-paxos", strict=True)  # an impossible move raises an error
turns = [(0, 1), (1, 0)]

for proposer, rival in turns:
    network.submit(proposer, network.commands[proposer])  # the client request x=1 or x=2
    network.deliver(proposer, rival, "Prepare")

for proposer, rival in turns * 1:  # raise the factor for a longer duel
    network.deliver(rival, proposer, "Promise")
    network.deliver(proposer, rival, "Accept")
    network.fire(proposer, "retry")
    network.deliver(proposer, rival, "Prepare")

# network.exchange([0, 1])  # deliver all remaining messages, with no further timeouts

entries = network.replica(0).view().entries.values()
chosen = {entry.command.value for entry in entries if entry.status in ("committed", "executed")}
print(f"chosen: {chosen or 'nothing'}")
view(network)

# %% [markdown]
# Time runs from left to right. A proposer also sends each message to itself. These messages are not drawn, so one reply
# completes a majority. Where scripts do not run, a static diagram replaces the player; its brown text is a disk write.
#
# Each `Accept` (steps 6 and 10) reaches an acceptor that has already promised a higher ballot. After step 12 the
# proposers are where they were after step 4, two rounds higher, so the duel can continue forever. This is a *livelock*.
#
# **Try it:** uncomment `network.exchange`. One uninterrupted ballot is enough to choose a value. Real systems make that
# likely with a randomized backoff or a leader. `network.drop(0, 1, "Accept")` loses a message, and `network.crash(1)`
# restarts a replica from its disk.
#
# **Play** [level 4, Duel](../docs/guide/play.md#levels): `consensus-bench break --play dueling-proposers`
#
# A tempting alternative is to stop rejecting late proposals. **Predict:** what does that cost?


# %%
class NeverRejects(BasicPaxos):
    __slots__ = ()  # replicas declare their state, and this subclass adds none

    def on_accept(self, ctx, source, message):
        # Removed rule:
        # if message.ballot < self.promised:
        #     return
        self.promised = max(self.promised, message.ballot)
        self.accepted_ballot, self.accepted = message.ballot, message.command
        self._save_acceptance(ctx)
        ctx.send(source, Accepted(message.ballot, message.command))


explore(NeverRejects, **small)

# %% [markdown]
# Both proposers finish, with different values. A `Promise` that reports no value is useful only if the acceptor never
# accepts a lower ballot afterwards. Paxos gives up guaranteed progress to keep agreement.
#
# **Try it:** go to the flagged step, at which an acceptor breaks its promise. Then restore the rule, and run the cell
# again.
#
# ## 2. A promise that was not on disk
#
# An acceptor waits for a disk write before it sends a `Promise`. The next variant saves that time. It still writes
# accepted values to disk, and without crashes it is correct.


# %%
class VolatilePromise(BasicPaxos):
    __slots__ = ()

    def _save_promise(self, ctx):
        pass  # removed rule: persist self.promised


print(explore(VolatilePromise, **small).verdict)

# %% [markdown]
# **Predict:** one replica may now crash and restart from its disk. No accepted value can be lost. Does agreement hold?

# %%
explore(VolatilePromise, crashes=1, **small)

# %% [markdown]
# Replica 0 promises ballot 1.1 (step 2), crashes (step 3), and accepts `x=1` at the lower ballot 1.0 (step 6). Its
# `Promise` outlives the crash and tells replica 1 that nothing was accepted (step 7). The two majorities still
# intersect, but only in the replica that forgot its promise.
#
# **Try it:** write the rule in `_save_promise`, and run both cells again. `ctx.persist(key, value)` makes a record
# durable before later messages are sent, and a restart reads the key `"promised"`.
#
# <details><summary>Solution</summary>
#
# `ctx.persist("promised", self.promised)`
#
# </details>
#
# **Play** [level 3, Lost promise](../docs/guide/play.md#levels): `consensus-bench break --play promise-not-on-disk`
#
# ## 3. The leader transition
#
# Multi-Paxos chooses a value for each *slot* of a log. A leader runs phase 1 once for all slots, and then only phase 2
# for each command. Its successor learns from the promises which slots are already in use.
#
# **Predict:** this leader is properly elected by a majority, but ignores the values in the promises. Does a
# counterexample need a crash?


# %%
class IgnoresPredecessor(MultiPaxos):
    __slots__ = ()

    def _highest_accepted(self):
        return {}  # removed rule: return {slot: (ballot, command)} for the values to propose again


transition = {
    "first_leader": 0,
    "timers": ["election"],
    "timeouts": 1,
    "lost": ["Nack", "Fetch", "Chosen", "Heartbeat", "Forward"],
    "options": {"pre_vote": False, "check_quorum": False},
}
explore(IgnoresPredecessor, **transition)

# %% [markdown]
# One election timeout is enough. Replicas 0 and 2 accept `x=1` in slot 1, so it is chosen at step 4, although no
# replica knows that yet. The new leader ignores the value that a promise reports (step 7) and reuses the slot for
# `x=2`. A new leader cannot always tell whether a reported value was chosen, so it must propose the value again.
#
# Which value should it propose if the reports differ? Each slot is an instance of Basic Paxos, so one slot is enough to
# study this. Here is a first attempt at the rule. **Predict:** is it correct?


# %%
class AdoptsFirstReport(BasicPaxos):
    __slots__ = ()

    def _choose_proposal(self):
        reports = [promise for _, promise in sorted(self.promises.items()) if promise.accepted is not None]
        if not reports:
            return self.client_command  # the slot is free for the client's command
        return reports[0].accepted


print(explore(AdoptsFirstReport, **small).verdict)

# %% [markdown]
# The search passes, but the rule is wrong. With two ballots, every reported value was accepted at the first ballot, so
# reports cannot disagree. **A bounded search says nothing about executions outside its bounds.** Allow a second change
# of leader:

# %%
three_ballots = small | {"ballots": 3, "rounds": 2, "timeouts": 1}
explore(AdoptsFirstReport, **three_ballots)

# %% [markdown]
# At ballot 2.0, replica 0 has two reports: its own `x=1` from ballot 1.0, and `x=2` from ballot 1.1. It adopts the
# older value, although the newer one is chosen.
#
# **Try it:** correct the last line of the rule, and run both cells again. Each report has an `accepted_ballot`.
#
# <details><summary>Solution</summary>
#
# `return max(reports, key=lambda report: report.accepted_ballot).accepted`
#
# Once a value is chosen at ballot *b*, every later majority includes an acceptor that reports ballot *b* or higher. By
# induction, all those ballots carry the chosen value. A lower ballot may carry any value.
#
# </details>
#
# **Play** [level 2, Own value](../docs/guide/play.md#levels), and then level 5 for Multi-Paxos:
# `consensus-bench break --play own-value`, `consensus-bench break --play new-leader-own-value`
#
# ## Exercises
#
# Predict each result, then write the subclass. `BasicPaxos??` shows the source. For a solution, run
# `consensus-bench break NAME` with the name in parentheses.
#
# 1. Make `_save_acceptance` write nothing. When must the crash occur? (`acceptance-not-on-disk`)
# 2. With `replicas=4`, let `_is_quorum` accept two replicas. Is any promise broken? (`disjoint-quorums`)
# 3. Require all three replicas in phase 1, where `self.proposal is None`, and only one in phase 2. Is that safe? What
#    happens if a replica fails? (`flexible-quorums`)
# 4. In `MultiPaxos`, drop the no-ops from the result of `_values_to_repropose`. (`new-leader-leaves-gaps`)
# 5. Raft has no phase 1 reports. Which rule protects committed entries instead? (`raft-any-log`)
