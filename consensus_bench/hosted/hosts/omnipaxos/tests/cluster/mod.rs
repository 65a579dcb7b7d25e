//! Three servers made of the library and its own `MemoryStorage`: no host code and no simulator.
//! Links deliver in order and at most once.

use omnipaxos::storage::{Entry, Snapshot};
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;
use serde::{Deserialize, Serialize};

/// Adds a number to a set.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Add(pub u32);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Set(pub std::collections::BTreeSet<u32>);

impl Entry for Add {
    type Snapshot = Set;
}

impl Snapshot<Add> for Set {
    fn create(entries: &[Add]) -> Self {
        Self(entries.iter().map(|add| add.0).collect())
    }

    fn merge(&mut self, delta: Self) {
        self.0.extend(delta.0);
    }

    fn use_snapshots() -> bool {
        true
    }
}

pub type Server = OmniPaxos<Add, MemoryStorage<Add>>;

/// Start a server for which each tick is an election timeout and a resend timeout.
pub fn boot(pid: u64, storage: MemoryStorage<Add>) -> Server {
    let cluster = ClusterConfig {
        configuration_id: 1,
        nodes: vec![1, 2, 3],
        flexible_quorum: None,
    };
    let server = ServerConfig {
        pid,
        election_tick_timeout: 1,
        resend_message_tick_timeout: 1,
        ..ServerConfig::default()
    };
    cluster.build_for_server(server, storage).unwrap()
}

pub struct Cluster([Server; 3]);

impl Cluster {
    /// Elect server 3, and decide `Add(1)` everywhere.
    pub fn new() -> Self {
        let mut cluster = Self([1, 2, 3].map(|pid| boot(pid, MemoryStorage::default())));
        cluster.exchange(&[1, 2, 3]);
        for _ in 0..3 {
            cluster.round(&[1, 2, 3]);
        }
        assert_eq!(cluster.server(1).get_current_leader(), Some((3, true)));
        cluster.decide(1, &[1, 2, 3]);
        cluster
    }

    pub fn server(&mut self, pid: u64) -> &mut Server {
        &mut self.0[pid as usize - 1]
    }

    /// Deliver messages within `group` until none is left. All other messages are lost.
    pub fn exchange(&mut self, group: &[u64]) {
        loop {
            let mut messages = vec![];
            for server in &mut self.0 {
                server.take_outgoing_messages(&mut messages);
            }
            if messages.is_empty() {
                return;
            }
            for message in messages {
                let (from, to) = (message.get_sender(), message.get_receiver());
                if group.contains(&from) && group.contains(&to) {
                    self.server(to).handle_incoming(message);
                }
            }
        }
    }

    /// Let one election timeout pass within `group`.
    pub fn round(&mut self, group: &[u64]) {
        for &pid in group {
            self.server(pid).tick();
        }
        self.exchange(group);
    }

    pub fn decide(&mut self, number: u32, group: &[u64]) {
        self.server(3).append(Add(number)).unwrap();
        self.exchange(group);
    }

    /// Tell both ends that the link between two servers works again.
    pub fn reconnect(&mut self, one: u64, other: u64) {
        self.server(one).reconnected(other);
        self.server(other).reconnected(one);
    }
}
