//! The connections that the library assumes, on top of a network that loses, duplicates and
//! reorders messages.
//!
//! A connection delivers in order, at most once, and only between the same two incarnations. A lost
//! message or a restart breaks it. It is then open again at once, and both ends learn of the break.

use serde::{Deserialize, Serialize};

/// Precedes each message.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Header {
    sender_incarnation: u64,
    receiver_incarnation: u64,
    sequence: u64,
    /// How many gaps the sender has found in the opposite direction.
    gaps: u64,
}

/// What to do with a message.
#[derive(Debug, PartialEq)]
pub enum Arrival {
    Discard,
    Deliver,
    /// Report a new connection, and then deliver the message.
    Reconnect,
}

/// One end of a connection.
#[derive(Clone, Default)]
pub struct Connection {
    incarnation: u64,
    peer_incarnation: u64,
    sent: u64,
    received: u64,
    gaps: u64,
    peer_gaps: u64,
    broken: bool,
}

impl Connection {
    pub fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            ..Self::default()
        }
    }

    pub fn send(&mut self) -> Header {
        self.sent += 1;
        Header {
            sender_incarnation: self.incarnation,
            receiver_incarnation: self.peer_incarnation,
            sequence: self.sent,
            gaps: self.gaps,
        }
    }

    pub fn receive(&mut self, header: Header) -> Arrival {
        if header.sender_incarnation > self.peer_incarnation {
            *self = Self {
                peer_incarnation: header.sender_incarnation,
                broken: true,
                ..Self::new(self.incarnation)
            };
        }
        if header.sender_incarnation < self.peer_incarnation
            || header.receiver_incarnation != self.incarnation
            || header.sequence <= self.received
        {
            return Arrival::Discard;
        }
        let gap = header.sequence > self.received + 1;
        let broken = std::mem::take(&mut self.broken) || gap || header.gaps > self.peer_gaps;
        self.gaps += u64::from(gap);
        (self.received, self.peer_gaps) = (header.sequence, header.gaps);
        if broken {
            Arrival::Reconnect
        } else {
            Arrival::Deliver
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Arrival::{Deliver, Discard, Reconnect};
    use super::Connection;

    #[test]
    fn duplicates_and_overtaken_messages_are_discarded() {
        let (mut a, mut b) = (Connection::new(0), Connection::new(0));
        let [first, second, third] = [a.send(), a.send(), a.send()];
        let arrivals = [first, first, third, second].map(|header| b.receive(header));
        assert_eq!(arrivals, [Deliver, Discard, Reconnect, Discard]);
    }

    #[test]
    fn both_ends_learn_of_a_loss_once() {
        let (mut a, mut b) = (Connection::new(0), Connection::new(0));
        a.send();
        for expected in [Reconnect, Deliver] {
            assert_eq!(b.receive(a.send()), expected);
            assert_eq!(a.receive(b.send()), expected);
        }
    }

    #[test]
    fn no_message_crosses_a_restart() {
        let (mut a, mut old) = (Connection::new(0), Connection::new(0));
        let (to_old, from_old) = (a.send(), old.send());
        let mut new = Connection::new(1);
        assert_eq!(new.receive(to_old), Discard);
        assert_eq!(a.receive(new.send()), Reconnect);
        assert_eq!(a.receive(from_old), Discard);
        assert_eq!(new.receive(a.send()), Deliver);
    }
}
