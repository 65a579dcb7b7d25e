//! A host for the omnipaxos crate. docs/internals/host-protocol.md describes its interface.

mod connection;
mod messages;
mod node;
mod store;

use std::io;

use host_common::{Node, Start};
use node::PaxosNode;
use serde::Deserialize;

#[derive(Deserialize)]
struct Options {
    snapshot_every: u64,
}

/// The library decides from the type of its entries whether it synchronizes logs with snapshots.
fn create(start: &Start, seed: u64) -> Box<dyn Node> {
    match start.options::<Options>().snapshot_every {
        0 => Box::new(PaxosNode::<false>::new(start, seed)),
        _ => Box::new(PaxosNode::<true>::new(start, seed)),
    }
}

fn main() -> io::Result<()> {
    let description = include_str!("../host.json");
    host_common::serve(description, create, io::stdin().lock(), io::stdout().lock())
}
