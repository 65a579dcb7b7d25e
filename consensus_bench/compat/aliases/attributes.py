"""Renamed methods, fields and instance attributes, sorted by module."""

from __future__ import annotations

from typing import Final

ATTRIBUTES: Final = {
    "checking.attacks.attack": {"Finding": {"falls": "violated"}},
    "checking.attacks.scheduled": {"Scheduled": {"judge": "extra_check"}},
    "checking.explorer.bounds": {"Bounds": {"may_ask": "may_submit"}},
    "checking.explorer.environments": {"Change": {"asked": "submitted", "answers": "responses"}},
    "checking.explorer.handlers": {
        "Handlers": {"past_matters": "tracks_history", "lives_matter": "tracks_history", "cores": "local_states"},
        "Outcome": {"core": "local"},
        "LocalState": {"life": "incarnation", "lives": "restarts"},
    },
    "checking.explorer.nodes": {
        "Node": {"asked": "submitted", "wrong": "invalid_response", "core": "local"},
        "Move": {"happening": "change"},
        "Nodes": {"core": "local"},
    },
    "checking.explorer.observations": {"Observations": {"lives": "incarnations"}},
    "checking.explorer.properties": {"Property": {"mood": "kind"}},
    "checking.explorer.result": {"Moves": {"worldly": "outward"}},
    "checking.explorer.search": {"Search": {"judge": "find_violation", "opening": "prefix", "worlds": "environments"}},
    "checking.explorer.subjects": {"Subject": {"asked": "needs_request"}},
    "checking.harness.execution": {"Execution": {"_completions": "completions"}},
    "checking.harness.in_simulator": {
        "ScriptedMachine": {"broke_off": "step_violated", "keeps_up": "disk_working"},
        "ScriptedWorld": {"mail": "sent"},
    },
    "checking.harness.invariants": {
        "InvariantChecker": {
            "left_behind": "reads_at_deposed",
            "members_change": "members_changed",
            "look": "check",
            "asks": "on_request",
            "answers": "on_response",
            "memory": "before_crash",
            "recovered": "check_recovery",
        }
    },
    "checking.harness.manual": {
        "ManualNetwork": {
            "comes_back": "find_cycle",
            "under_way": "in_flight",
            "ask": "submit",
            "passed_over": "skipped_steps",
        }
    },
    "checking.harness.shrinking": {"ExecutionConfig": {"judged": "check_invariants"}},
    "checking.harness.trace": {"Committed": {"place": "position"}},
    "checking.random_runs.clients": {
        "Clients": {"may_ask": "may_submit", "check_asked": "check_submitted", "answered_by": "record_response"}
    },
    "checking.random_runs.faults": {"EpisodeFaults": {"rounds": "episodes", "again": "twice"}},
    "checking.random_runs.random_run": {"ScheduleViolated": {"again": "replay"}, "RandomRun": {"judge": "invariants"}},
    "checking.soak.failures": {"Failure": {"suffices": "describe_file"}},
    "contract.control": {"Snapshot": {"place": "position"}},
    "contract.replica": {"Options": {"_timeout_ranges_ms": "timeout_ranges_ms"}},
    "experiments.config.resolve": {"Setup": {"contestants": "entries"}},
    "experiments.elections.backoff": {"BackoffWorld": {"writes_acceptance": "record_acceptance"}},
    "experiments.placement.results": {"Plan": {"proofs": "validations", "proof_of": "validation_of"}},
    "experiments.metrics.latency": {"LatencySamples": {"answered": "completed", "waited_ns": "elapsed_ns"}},
    "experiments.study.tasks": {
        name: {"beginning": "shortened"} for name in ("Work", "Simulation", "FaultTrial", "ElectionBatch")
    },
    "protocols.basic_paxos": {"BasicPaxos": {"_conclude": "_learn", "wanted": "client_command"}},
    "protocols.epaxos.attributes": {"ConflictIndex": {"counts": "counts_sequence", "none": "no_deps"}},
    "protocols.epaxos.core": {
        "EPaxosCore": {
            "_lead": "_submit",
            "_lead_again": "_resubmit",
            "_ask": "_send_pre_accept",
            "_know": "_record_command",
            "_give_way": "_yield_to_higher_ballot",
            "_stands_by_votes": "_is_recoverable_from_votes",
            "_tell_decision": "_reply_if_committed",
            "_serve_waiting": "_on_decided",
            "_gossip": "_send_heartbeat",
            "_watch_silence": "_detect_failures",
            "_pre_accept_again": "_on_known_pre_accept",
            "_voted_on": "_proposal_for_vote",
            "_first_ballot": "_initial_ballot",
            "_first_seq": "_initial_seq",
            "_save_pre_accepted": "_save_vote",
            "_fast_path": "_has_fast_quorum",
            "silence": "missed_sweeps",
            "heard": "recently_active",
        }
    },
    "protocols.epaxos.epaxos": {
        "EPaxos": {
            "_holds_back": "_filter_pre_accept",
            "may_hold_back": "filters_pre_accepts",
            "forgotten_upto": "compacted_upto",
            "reads_apart": "uses_quorum_reads",
            "_plan": "_update_timing",
        }
    },
    "protocols.epaxos.graph": {"DependencyGraph": {"know": "add_command", "_known": "_mark_known"}},
    "protocols.epaxos.late_votes": {
        "LateVotes": {
            "plan": "update_timing",
            "way_ns": "common_delay_ns",
            "last": "waits_for_last_votes",
            "complete": "awaiting_last_votes",
        }
    },
    "protocols.epaxos.messages": {"Recovery": {"answers": "reported_conflicts"}},
    "protocols.epaxos.published": {"PublishedRules": {"alike_enough": "matching_votes_needed"}},
    "protocols.epaxos.queueing": {
        "Queueing": {
            "plan": "update_timing",
            "lead": "submit",
            "holds_back": "defer",
            "open": "process",
            "open_due": "process_due",
            "open_own": "process_own",
            "opening": "processing",
        }
    },
    "protocols.epaxos.quorum_reads": {
        "QuorumReads": {
            "ask": "query",
            "ask_again": "tick",
            "under_way": "in_flight",
            "count_answer": "count_reply",
            "look_or_wait": "read_or_wait",
            "may_look": "can_read",
            "look_up": "respond",
        },
        "ReadQuery": {"life": "process"},
        "ReadReply": {"life": "process"},
    },
    "protocols.epaxos.recovery": {
        "CorrectedRules": {
            "ask_again": "send_requests",
            "question": "validation_request",
            "judge": "finish_validation",
            "give_up": "reject_candidate",
            "note": "record_waiting",
            "reconsider": "recheck_waiting",
            "examine": "handle_validate",
            "beyond": "conflicting_outside",
        }
    },
    "protocols.epaxos.repair.fences": {
        "Fences": {
            "guard": "update_filter",
            "is_unwelcome": "rejects",
            "first_ballot": "initial_ballot",
            "highest_heard": "highest_seen",
            "skip_named": "skip_used_numbers",
        },
        "RepairQuery": {"life": "process"},
        "RepairReply": {"life": "process"},
    },
    "protocols.epaxos.repair.repair": {
        "Repair": {"ask": "tick", "answers_needed": "replies_needed", "may_lead": "may_submit"}
    },
    "protocols.epaxos.snapshots": {
        "Snapshots": {
            "forget": "compact",
            "shorten_disk": "maybe_snapshot",
            "is_news": "can_install",
            "takings": "pending",
        }
    },
    "protocols.common.leadership": {
        "Leadership": {
            "answered": "responded_upto",
            "beat": "tick",
            "best": "best_transferee",
            "patience": "election_timeout_heartbeats",
            "runs": "is_active",
            "silence": "heartbeats_since_response",
            "unanswered_from": "respond_from",
            "why_not": "rejection_reason",
        }
    },
    "protocols.multi_paxos.core": {
        "MultiPaxosCore": {
            "_lead": "become_leader",
            "_step_down": "become_follower",
            "_time_out": "_on_election_timeout",
            "_teach": "_send_chosen",
            "_uncertain": "_values_to_repropose",
            "_first_uncertain": "_first_unchosen",
            "_propose_again": "_repropose",
            "_prepare_again": "_retransmit_prepare",
            "_send_again": "_retry",
            "_take_ballot": "_new_ballot",
            "_outranks": "_is_higher_ballot",
            "_vote": "_accept",
            "_refuse": "_send_nack",
            "_learn_more": "_continue_catch_up",
            "committed_on_disk": "slot_out_on_disk",
            "_save_committed": "_save_slot_out",
            "committed": "slot_out",
        }
    },
    "protocols.multi_paxos.elections": {
        "Elections": {"hears_leader": "has_active_leader", "ask_pre_votes": "request_pre_votes"}
    },
    "protocols.multi_paxos.epochs": {"Epochs": {"refuses": "reject_if_outdated"}},
    "protocols.multi_paxos.extended": {"ExtendedMultiPaxos": {"reads_apart": "reads_bypass_log"}},
    "protocols.multi_paxos.leases": {
        "Leases": {
            "give_up": "revoke",
            "serve_again": "serve_waiting",
            "forget": "reset_leader_state",
            "unrecovered": "awaiting_recovery",
            "unserved": "awaiting_lease",
            "silent_until_ns": "no_promises_until_ns",
        }
    },
    "protocols.multi_paxos.quorum_reads": {
        "QuorumReads": {"ask_again": "retry", "needed": "required_slot"},
        "ReadQuery": {"life": "process"},
        "ReadReply": {"life": "process"},
    },
    "protocols.multi_paxos.repair.repair": {
        "Repair": {
            "ask_if_news": "query_if_advanced",
            "have_all_answered": "have_all_replied",
            "asked_from": "queried_from",
            "ask": "send_queries",
        },
        "RepairQuery": {"life": "process"},
        "RepairReply": {"life": "process"},
    },
    "protocols.multi_paxos.snapshots": {"Snapshots": {"is_news": "is_ahead"}},
    "protocols.multi_paxos.transfer": {
        "Transfer": {
            "tenure": "heartbeats_as_leader",
            "begin_tenure": "on_elected",
            "answer_for_predecessor": "respond_for_previous_leader",
        }
    },
    "protocols.raft.pre_vote": {
        "PreVoting": {"hears_leader": "has_active_leader", "ask_pre_votes": "become_pre_candidate"}
    },
    "protocols.raft.core": {
        "RaftCore": {
            "_lead": "become_leader",
            "_become_candidate": "become_candidate",
            "_step_down": "become_follower",
            "_time_out": "_on_election_timeout",
            "_enter_term": "_update_term",
            "_is_outdated": "_is_stale_term",
            "_agrees": "_log_matches",
            "_may_be_counted": "_can_commit_by_counting",
            "_committed_here": "_follower_commit_index",
            "_held_by_quorum": "_quorum_index",
            "_already_held": "_count_matching",
            "_solicit": "_request_votes",
            "_count_own": "_acknowledge_own",
        },
        "AppendEntries": {"previous_index": "prev_log_index", "previous_term": "prev_log_term"},
        "Conflict": {"previous_index": "prev_log_index"},
    },
    "protocols.raft.extended": {
        "ExtendedRaft": {
            "_knows_all_committed": "_has_committed_in_term",
            "_in_lease": "_has_active_leader",
            "_hears_leader": "_has_active_leader",
            "_hear_leader": "_record_leader_contact",
        }
    },
    "protocols.raft.membership": {
        "Membership": {
            "held_by_quorum": "quorum_index",
            "unlearn": "roll_back",
            "stays": "will_be_member",
            "go_on": "continue_change",
            "give_up": "abort_change",
            "begin_with": "restore",
            "committed": "on_commit_advanced",
            "everyone_counts": "all_are_voters",
            "why_not": "rejection_reason",
        }
    },
    "protocols.raft.reads": {
        "Reads": {
            "apart": "bypass_log",
            "ask_again": "on_heartbeat",
            "count_answers": "count_confirmations",
            "give_up_lease": "revoke_lease",
            "forget": "reset_leader_state",
            "take_back": "requeue_forwarded",
            "ask": "start_round",
        }
    },
    "protocols.raft.repair.repair": {
        "Repair": {
            "asking": "vote_lost",
            "have_asked_enough": "has_enough_replies",
            "agrees": "finish_if_matched",
            "ask": "send_queries",
            "bound_votes": "adopt_highest_term",
            "restart_follower": "reset_follower_progress",
        },
        "AskTerm": {"question": "process"},
        "TermReply": {"question": "process"},
    },
    "protocols.raft.transfer": {
        "Transfer": {
            "forget": "reset_leader_state",
            "answer_for_predecessor": "respond_for_previous_leader",
            "caught_up": "maybe_send_timeout_now",
        }
    },
    "report.common.pages.folder": {"Folder": {"answer": "summary_section"}},
    "report.common.formatting": {"Places": {"told": "with_cities"}},
    "report.diff": {"Change": {"surely": "significant", "times": "ratio"}},
    "report.failover.results": {
        "FailoverResults": {"struck_nobody": "no_effect_messages", "sites_left": "surviving_sites"}
    },
    "report.load": {"ComparisonFolder": {"still_waiting": "latency_survival"}},
    "report.study.curves": {"Curves": {"answers": "findings", "question": "spec"}},
    "simulation.clients": {
        "Population": {"go_on": "resume", "open_requests": "in_flight"},
        "Client": {"oldest_open": "oldest_in_flight"},
        "ClientSite": {"answer_callback": "response_callback", "on_answer": "on_response"},
    },
    "simulation.durable_verifier": {"DurableVerifier": {"tell_due": "check_durable", "tell_all": "check_remaining"}},
    "simulation.events": {"Delivery": {"again": "duplicate"}, "Response": {"again": "duplicate"}},
    "simulation.fault_free_world": {"FaultFreeWorld": {"operate": "send_admin_command"}},
    "simulation.faults.connection": {"Connection": {"joins": "connects", "take": "receive"}},
    "simulation.faults.disk": {
        "FaultyDisk": {
            "tell_the_truth": "stop_lying",
            "under_way": "unsynced_records",
            "met": "hits",
            "rot": "corrupt_records",
        }
    },
    "simulation.faults.impairments": {
        "Impairment": {"met": "hits", "slower_ns": "extra_delay_ns"},
        "Impairments": {"meet": "count_hit", "slower_ns": "extra_delay_ns", "later_ns": "draw_delay_ns"},
    },
    "simulation.faults.injector": {"Injector": {"happened": "trigger", "noted": "on_note"}},
    "simulation.faults.machine": {"FaultyMachine": {"held_up_ns": "pause_delay_ns"}},
    "simulation.faults.replicas": {"ReplicaFault": {"met": "hits"}},
    "simulation.hardware": {"Hardware": {"answer_links": "response_links"}},
    "simulation.world_state": {"WorldState": {"oldest_open": "oldest_in_flight"}},
    "topology.matrix": {"Topology": {"says_where": "names_location", "may_hold_replicas": "replica_candidates"}},
    "topology.placement": {"Placement": {"best_led": "with_best_leader"}},
    "verification.search": {"Search": {"blame": "counterexample"}},
}
"""Current module -> class -> former method or field -> current one. A subclass may override either."""
