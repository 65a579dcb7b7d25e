//! Turns inputs into `RawNode` calls, and each `Ready` into effects.
//!
//! Writes are asynchronous: the node takes further `Ready`s during an fsync. The library numbers
//! replicas from 1.

use std::collections::VecDeque;

use base64::prelude::{BASE64_STANDARD, Engine};
use host_common::{Effects, Input, Node, Packet, Start};
use protobuf::Message as _;
use raft::prelude::{Config, Entry, Message, MessageType, RawNode, Ready};
use raft::{INVALID_ID, SnapshotStatus, SoftState, StateRole};
use serde::Deserialize;

use crate::store::Store;

const MAX_MESSAGE_BYTES: u64 = 1 << 20;

#[derive(Deserialize)]
struct Options {
    pre_vote: bool,
    check_quorum: bool,
    max_inflight: usize,
    skip_bcast_commit: bool,
}

/// An election timeout, and the term and role for which it was drawn.
struct Timeout {
    ticks: usize,
    term: u64,
    role: StateRole,
}

pub struct RaftNode {
    raw: RawNode<Store>,
    /// For each fsync in progress, the number of the last `Ready` that waits for it.
    syncs: VecDeque<u64>,
    /// Held back while there is no leader, because the library would drop them.
    proposals: Vec<String>,
    timeout: Option<Timeout>,
    leads: bool,
}

impl RaftNode {
    pub fn new(start: &Start) -> Self {
        let options: Options = start.options();
        let config = Config {
            id: start.me + 1,
            applied: start.snapshot.index,
            election_tick: start.election_ticks as usize,
            heartbeat_tick: start.heartbeat_ticks as usize,
            max_size_per_msg: MAX_MESSAGE_BYTES,
            max_inflight_msgs: options.max_inflight,
            pre_vote: options.pre_vote,
            check_quorum: options.check_quorum,
            skip_bcast_commit: options.skip_bcast_commit,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        Self {
            raw: RawNode::new(&config, Store::recover(start), &logger).expect("valid settings"),
            syncs: VecDeque::new(),
            proposals: vec![],
            timeout: None,
            leads: false,
        }
    }

    /// The library draws its election timeout from `thread_rng` when its term or role changes,
    /// except for a pre-vote. Only a tick reads the timeout, so a seeded one can replace it here.
    fn tick(&mut self, seed: u64) {
        let raft = &mut self.raw.raft;
        let (term, role, least) = (raft.term, raft.state, raft.election_timeout());
        let ticks = match &self.timeout {
            Some(old)
                if old.term == term && [old.role, StateRole::PreCandidate].contains(&role) =>
            {
                old.ticks
            }
            _ => least + (seed >> 16) as usize % least,
        };
        self.timeout = Some(Timeout { ticks, term, role });
        raft.set_randomized_election_timeout(ticks);
        self.raw.tick();
    }

    fn receive(&mut self, body: &str) {
        let bytes = BASE64_STANDARD.decode(body).expect("a host sent this");
        let message = Message::parse_from_bytes(&bytes).expect("a host sent this");
        self.raw.step(message).ok(); // a forwarded proposal may be dropped; its client retries
    }

    fn compact(&mut self, index: u64, data: &str, out: &mut Effects) {
        let store = self.raw.mut_store();
        if index > store.compacted() {
            let term = store.compact(index, data).expect("a committed entry");
            out.compact(index, term, data);
        }
    }

    fn handle(&mut self, ready: Ready, out: &mut Effects) {
        if let Some(soft) = ready.ss() {
            self.report_role(soft, out);
        }
        send(ready.messages(), false, out);
        if let Some(first) = ready.committed_entries().first() {
            out.commit(first.index, &rows(ready.committed_entries()));
        }
        self.write(&ready, out);
        send(ready.persisted_messages(), true, out);
        for read in ready.read_states() {
            out.readable(text(&read.request_ctx), read.index);
        }
        self.advance(ready);
    }

    fn report_role(&mut self, soft: &SoftState, out: &mut Effects) {
        let campaigns = [StateRole::PreCandidate, StateRole::Candidate].contains(&soft.raft_state);
        if campaigns || (self.leads && soft.leader_id == INVALID_ID) {
            out.note("suspected");
        }
        self.leads = soft.raft_state == StateRole::Leader;
        out.leader(soft.leader_id.checked_sub(1));
    }

    /// A new commit index alone is not worth an fsync, and is saved with the next write.
    fn write(&mut self, ready: &Ready, out: &mut Effects) {
        let (store, snapshot) = (self.raw.mut_store(), ready.snapshot());
        if !snapshot.is_empty() {
            store.install(snapshot);
            let metadata = snapshot.get_metadata();
            out.install(metadata.index, metadata.term, text(&snapshot.data));
        }
        if let Some(first) = ready.entries().first() {
            store.append(ready.entries()).expect("uncommitted entries");
            out.append(first.index, &rows(ready.entries()));
        }
        if ready.must_sync() {
            let hard = self.raw.raft.hard_state();
            out.state(hard.term, 0, &(hard.term, hard.vote, hard.commit));
            out.sync();
            self.syncs.push_back(ready.number());
        }
    }

    fn advance(&mut self, ready: Ready) {
        let (number, installs) = (ready.number(), !ready.snapshot().is_empty());
        self.raw.advance_append_async(ready);
        match self.syncs.back_mut() {
            // A snapshot cannot count as applied before it counts as durable, and the library
            // panics if it campaigns in between. Reporting it early is safe, because a follower's
            // messages and commits still wait for the disk.
            Some(last) if !installs => *last = number,
            _ => self.raw.on_persist_ready(number),
        }
        self.raw.advance_apply();
    }

    /// Without this report, a lost snapshot would stop replication to its receiver.
    fn report_snapshot(&mut self, to: u64, delivered: bool) {
        let status = if delivered {
            SnapshotStatus::Finish
        } else {
            SnapshotStatus::Failure
        };
        self.raw.report_snapshot(to + 1, status);
    }
}

impl Node for RaftNode {
    fn step(&mut self, input: Input, seed: u64, out: &mut Effects) {
        match input {
            Input::Start { start } if start.campaign => self.raw.campaign().expect("a voter"),
            Input::Hello | Input::Start { .. } => {}
            Input::Tick => self.tick(seed),
            Input::Propose { payload } => self.proposals.push(payload),
            Input::Message { body, .. } => self.receive(&body),
            Input::Durable => {
                let number = self.syncs.pop_front().expect("an fsync in progress");
                self.raw.on_persist_ready(number);
            }
            Input::Read { name } => self.raw.read_index(name.into()),
            Input::Snapshot { position, data } => self.compact(position, &data, out),
            Input::SnapshotStatus { to, delivered } => self.report_snapshot(to, delivered),
            Input::Transfer { to } => self.raw.transfer_leader(to + 1),
        }
        if self.raw.raft.leader_id != INVALID_ID {
            for payload in self.proposals.drain(..) {
                self.raw.propose(vec![], payload.into()).ok(); // refused during a transfer
            }
        }
        while self.raw.has_ready() {
            let ready = self.raw.ready();
            self.handle(ready, out);
        }
    }
}

fn send(messages: &[Message], synced: bool, out: &mut Effects) {
    for message in messages {
        let bytes = message.write_to_bytes().expect("an encodable message");
        let payloads: Vec<&str> = match message.msg_type {
            MessageType::MsgAppend | MessageType::MsgPropose => message
                .entries
                .iter()
                .map(|each| text(&each.data))
                .collect(),
            _ => vec![], // the entries of a ReadIndex message hold its name
        };
        let packet = Packet {
            to: message.to - 1,
            kind: &format!("{:?}", message.msg_type),
            term: message.term,
            size: bytes.len() - payloads.iter().map(|each| each.len()).sum::<usize>(),
            body: BASE64_STANDARD.encode(bytes),
            payloads,
        };
        out.send(packet, synced);
    }
}

fn rows(entries: &[Entry]) -> Vec<(u64, &str)> {
    (entries.iter().map(|entry| (entry.term, text(&entry.data)))).collect()
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("the simulator supplies only text")
}
