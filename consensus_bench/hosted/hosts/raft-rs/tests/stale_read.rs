//! Reproduces the stale read of docs/internals/library-bugs.md with the library alone: no host code, no
//! simulator, and the crate's own `MemStorage`.
//!
//! The network only delays and loses messages. The second copy of the request is a retry by the
//! application, under the same context.

use raft::prelude::{Config, Message, MessageType, RawNode};
use raft::storage::MemStorage;
use raft::{ReadState, StateRole};

/// Nodes 1 to 3, with PreVote and CheckQuorum.
struct Cluster {
    nodes: Vec<RawNode<MemStorage>>,
    network: Vec<Message>,
    reads: Vec<ReadState>,
}

impl Cluster {
    fn new() -> Self {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let nodes = (1..=3).map(|id| {
            let config = Config {
                pre_vote: true,
                check_quorum: true,
                ..Config::new(id)
            };
            let store = MemStorage::new_with_conf_state(([1, 2, 3], []));
            RawNode::new(&config, store, &logger).unwrap()
        });
        Self {
            nodes: nodes.collect(),
            network: vec![],
            reads: vec![],
        }
    }

    fn node(&mut self, id: u64) -> &mut RawNode<MemStorage> {
        &mut self.nodes[id as usize - 1]
    }

    /// Handle every `Ready` synchronously, and return the messages in the network.
    fn take_messages(&mut self) -> Vec<Message> {
        for node in &mut self.nodes {
            while node.has_ready() {
                let mut ready = node.ready();
                node.store().wl().append(ready.entries()).unwrap();
                if let Some(state) = ready.hs() {
                    node.store().wl().set_hardstate(state.clone());
                }
                self.network.extend(ready.take_messages());
                self.network.extend(ready.take_persisted_messages());
                self.reads.extend(ready.take_read_states());
                self.network.extend(node.advance(ready).take_messages());
                node.advance_apply();
            }
        }
        std::mem::take(&mut self.network)
    }

    /// Deliver the messages that `arrives` accepts until none is left, and return the others.
    fn exchange(&mut self, arrives: impl Fn(&Message) -> bool) -> Vec<Message> {
        let mut held = vec![];
        loop {
            let messages = self.take_messages();
            if messages.is_empty() {
                return held;
            }
            for message in messages {
                if arrives(&message) {
                    self.node(message.to).step(message).unwrap();
                } else {
                    held.push(message);
                }
            }
        }
    }
}

/// Return the index at which the deposed leader may serve a new read, if any, and the index of a
/// write that was committed before that read began.
fn read_at_deposed_leader(retry_context: &str) -> (Option<u64>, u64) {
    let mut cluster = Cluster::new();
    cluster.node(1).campaign().unwrap();
    cluster.exchange(|_| true);

    // Node 2 asks for a read index twice. The retry is delayed, and so is node 3's acknowledgement.
    cluster.node(2).read_index("A".into());
    let first = cluster.take_messages();
    cluster.node(2).read_index(retry_context.into());
    let mut delayed = cluster.take_messages();
    cluster.network = first;
    delayed.extend(cluster.exchange(|message| message.from != 3));
    let kinds: Vec<_> = delayed.iter().map(|message| message.msg_type).collect();
    assert_eq!(
        kinds,
        [MessageType::MsgReadIndex, MessageType::MsgHeartbeatResponse]
    );

    // Node 1 is cut off and paused. The others elect a leader, which commits a write.
    let without_1 = |message: &Message| message.from != 1 && message.to != 1;
    let leader = loop {
        cluster.node(2).tick();
        cluster.node(3).tick();
        cluster.exchange(without_1);
        let leads = |id: &u64| cluster.node(*id).raft.state == StateRole::Leader;
        if let Some(leader) = (2..=3).find(leads) {
            break leader;
        }
    };
    cluster.node(leader).propose(vec![], "x".into()).unwrap();
    cluster.exchange(without_1);
    let log = &cluster.node(leader).raft.raft_log;
    let written = log.last_index();
    assert_eq!(log.committed, written);

    // Node 1 gets a new read, and then the two delayed messages.
    cluster.node(1).read_index("B".into());
    for message in delayed {
        cluster.node(1).step(message).unwrap();
    }
    cluster.exchange(without_1);
    let read = cluster.reads.iter().find(|read| read.request_ctx == b"B");
    (read.map(|read| read.index), written)
}

#[test]
fn a_repeated_context_lets_a_deposed_leader_release_a_newer_read() {
    assert_eq!(read_at_deposed_leader("A"), (Some(1), 3));
}

#[test]
fn a_fresh_context_for_the_retry_releases_nothing() {
    assert_eq!(read_at_deposed_leader("A2"), (None, 3));
}
