//! Reproduces the lost entry of docs/internals/library-bugs.md with the library alone.

mod cluster;

use cluster::Cluster;
use omnipaxos::util::LogEntry;

/// Return the set that a server's decided log describes.
fn state(cluster: &mut Cluster, pid: u64) -> Vec<u32> {
    let log = cluster.server(pid).read_decided_suffix(0).unwrap();
    let numbers = log.into_iter().flat_map(|entry| match entry {
        LogEntry::Decided(add) => vec![add.0],
        LogEntry::Snapshotted(entry) => entry.snapshot.0.into_iter().collect(),
        other => panic!("{other:?} is not decided"),
    });
    numbers.collect()
}

#[test]
fn a_follower_that_merges_a_delta_snapshot_loses_a_decided_entry() {
    let mut cluster = Cluster::new();
    assert_eq!(state(&mut cluster, 1), [1]);

    // Server 1 misses one entry, and then catches up.
    cluster.decide(2, &[2, 3]);
    cluster.reconnect(1, 3);
    cluster.exchange(&[1, 2, 3]);

    assert_eq!(cluster.server(1).get_decided_idx(), 2);
    assert_eq!(state(&mut cluster, 3), [1, 2]);
    assert_eq!(state(&mut cluster, 1), [2]);
}
