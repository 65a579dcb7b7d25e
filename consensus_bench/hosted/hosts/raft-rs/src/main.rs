//! A host for the raft crate (raft-rs). docs/internals/host-protocol.md describes its interface.

mod node;
mod store;

use std::io;

fn main() -> io::Result<()> {
    host_common::serve(
        include_str!("../host.json"),
        |start, _| Box::new(node::RaftNode::new(start)),
        io::stdin().lock(),
        io::stdout().lock(),
    )
}
