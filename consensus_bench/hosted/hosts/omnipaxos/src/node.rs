//! Turns inputs into calls of the library, and its output into effects.
//!
//! The library's storage calls block, so every message waits for the disk. It numbers replicas
//! from 1.

use std::mem::replace;

use host_common::{Effects, Input, Node, Start};
use omnipaxos::ballot_leader_election::Ballot;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};

use crate::connection::{Arrival, Connection};
use crate::messages::packet;
use crate::store::{Image, Payload, Store};

/// The initial capacity of the library's outbox. Its default takes megabytes per node.
const OUTBOX_MESSAGES: usize = 16;

pub struct PaxosNode<const S: bool> {
    paxos: OmniPaxos<Payload<S>, Store<S>>,
    store: Store<S>,
    connections: Vec<Connection>,
    /// Ticks to ignore. The library has no randomness, so replicas that boot together would
    /// otherwise end all their heartbeat rounds together.
    idle_ticks: u64,
    leader: Option<u64>,
    promise: Ballot,
}

impl<const S: bool> PaxosNode<S> {
    pub fn new(start: &Start, seed: u64) -> Self {
        let cluster = ClusterConfig {
            configuration_id: 1,
            nodes: (1..=start.size).collect(),
            flexible_quorum: None,
        };
        let server = ServerConfig {
            pid: start.me + 1,
            election_tick_timeout: start.election_ticks,
            resend_message_tick_timeout: start.retry_ticks,
            leader_priority: start.campaign.into(),
            buffer_size: OUTBOX_MESSAGES,
            ..ServerConfig::default()
        };
        let store = Store::recover(start);
        let paxos = (cluster.build_for_server(server, store.clone())).expect("valid settings");
        Self {
            promise: paxos.get_promise(),
            paxos,
            store,
            connections: vec![Connection::new(start.incarnation); start.size as usize],
            idle_ticks: match start.incarnation {
                0 => (seed >> 16) % start.election_ticks,
                _ => 0,
            },
            leader: None,
        }
    }

    fn receive(&mut self, from: u64, body: &str) {
        let (header, message) = serde_json::from_str(body).expect("a host sent this");
        match self.connections[from as usize].receive(header) {
            Arrival::Discard => return,
            Arrival::Reconnect => self.paxos.reconnected(from + 1),
            Arrival::Deliver => {}
        }
        self.paxos.handle_incoming(message);
    }

    fn compact(&mut self, image: Image, out: &mut Effects) {
        (self.paxos.snapshot(Some(image.index), true)).expect("a decided index");
        self.store.compact(image, out);
    }

    /// A replica counts as leader once its prepare phase has ended.
    fn report_leader(&mut self, out: &mut Effects) {
        let promise = self.paxos.get_promise();
        if replace(&mut self.promise, promise) != promise && promise.pid == self.paxos.get_pid() {
            out.note("suspected");
        }
        let leader = match self.paxos.get_current_leader() {
            Some((pid, true)) => Some(pid - 1),
            _ => None,
        };
        if replace(&mut self.leader, leader) != leader {
            out.leader(leader);
        }
    }

    fn send(&mut self, out: &mut Effects) {
        let mut messages = vec![];
        self.paxos.take_outgoing_messages(&mut messages);
        for message in &messages {
            let header = self.connections[message.get_receiver() as usize - 1].send();
            let body = serde_json::to_string(&(header, message)).expect("an encodable message");
            out.send(packet(message, body), true);
        }
    }
}

impl<const S: bool> Node for PaxosNode<S> {
    fn step(&mut self, input: Input, _: u64, out: &mut Effects) {
        match input {
            Input::Start { start } if start.campaign => self.paxos.try_become_leader(),
            Input::Tick if self.idle_ticks > 0 => self.idle_ticks -= 1,
            Input::Tick => self.paxos.tick(),
            Input::Propose { payload } => {
                (self.paxos.append(Payload(payload))).expect("no reconfiguration");
            }
            Input::Message { from, body } => self.receive(from, &body),
            Input::Snapshot { position, data } => {
                let index = position as usize;
                self.compact(Image { index, data }, out);
            }
            _ => {} // the library has neither a read index nor leadership transfer
        }
        self.store.report(out);
        self.report_leader(out);
        self.send(out);
    }
}
