//! Describes the library's messages for the cost model.
//!
//! The crate has no wire format, so a size is an estimate from the number of fields.

use host_common::Packet;
use omnipaxos::ballot_leader_election::Ballot;
use omnipaxos::messages::Message;
use omnipaxos::messages::ballot_leader_election::HeartbeatMsg;
use omnipaxos::messages::sequence_paxos::PaxosMsg;
use omnipaxos::storage::SnapshotType::{Complete, Delta};

use crate::store::{Payload, round};

const FIELD_BYTES: usize = 8;

pub fn packet<const S: bool>(message: &Message<Payload<S>>, body: String) -> Packet<'_> {
    let (kind, ballot, fields) = describe(message);
    let (image_bytes, entries) = contents(message);
    Packet {
        to: message.get_receiver() - 1,
        kind,
        term: ballot.map_or(0, round),
        size: FIELD_BYTES * fields + image_bytes,
        body,
        payloads: entries.iter().map(|entry| entry.0.as_str()).collect(),
    }
}

/// Return a message's type, its ballot and its number of fields.
fn describe<const S: bool>(message: &Message<Payload<S>>) -> (&'static str, Option<Ballot>, usize) {
    match message {
        Message::BLE(election) => match election.msg {
            HeartbeatMsg::Request(_) => ("HeartbeatRequest", None, 1),
            HeartbeatMsg::Reply(_) => ("HeartbeatReply", None, 6),
        },
        Message::SequencePaxos(paxos) => match &paxos.msg {
            PaxosMsg::PrepareReq(m) => ("PrepareReq", Some(m.n), 2),
            PaxosMsg::Prepare(m) => ("Prepare", Some(m.n), 6),
            PaxosMsg::Promise(m) => ("Promise", Some(m.n), 7),
            PaxosMsg::AcceptSync(m) => ("AcceptSync", Some(m.n), 6),
            PaxosMsg::AcceptDecide(m) => ("AcceptDecide", Some(m.n), 5),
            PaxosMsg::Accepted(m) => ("Accepted", Some(m.n), 3),
            PaxosMsg::NotAccepted(m) => ("NotAccepted", Some(m.n), 2),
            PaxosMsg::Decide(m) => ("Decide", Some(m.n), 5),
            PaxosMsg::ProposalForward(_) => ("ProposalForward", None, 0),
            other => unreachable!("the host never causes {other:?}"),
        },
    }
}

/// Return the size of the state machine image in a message, and its entries.
fn contents<const S: bool>(message: &Message<Payload<S>>) -> (usize, Vec<&Payload<S>>) {
    let Message::SequencePaxos(paxos) = message else {
        return (0, vec![]);
    };
    let sync = match &paxos.msg {
        PaxosMsg::AcceptDecide(m) => return (0, m.entries.iter().collect()),
        PaxosMsg::ProposalForward(entries) => return (0, entries.iter().collect()),
        PaxosMsg::AcceptSync(m) => Some(&m.log_sync),
        PaxosMsg::Promise(m) => m.log_sync.as_ref(),
        _ => None,
    };
    sync.map_or((0, vec![]), |sync| match &sync.decided_snapshot {
        Some(Complete(prefix) | Delta(prefix)) => {
            let entries = prefix.entries.iter().chain(&sync.suffix);
            (prefix.image.data.len(), entries.collect())
        }
        None => (0, sync.suffix.iter().collect()),
    })
}
