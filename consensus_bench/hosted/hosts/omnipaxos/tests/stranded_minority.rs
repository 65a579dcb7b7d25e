//! Reproduces the stranded minority of docs/internals/library-bugs.md with the library alone.

mod cluster;

use cluster::{Add, Cluster, boot};
use omnipaxos::storage::Storage;
use omnipaxos_storage::memory_storage::MemoryStorage;

const ALL: [u64; 3] = [1, 2, 3];

/// Return the decided index of each server after a write and 1,000 healthy election timeouts.
fn decided_after_an_unheard_takeover(restarts: bool) -> [usize; 3] {
    let mut cluster = Cluster::new();
    let old = cluster.server(1).get_promise();

    // Neither follower reaches the leader, server 3. In the next round server 2 does, but server 1
    // only hears that server 2 is unhappy too. It takes over, and its Prepare reaches nobody.
    cluster.round(&[1, 2]);
    cluster.server(2).tick();
    cluster.exchange(&ALL);
    cluster.server(1).tick();
    cluster.exchange(&[1, 2]);
    cluster.server(1).tick();
    let promise = cluster.server(1).get_promise();
    assert!(promise > old && promise.pid == 1);
    cluster.exchange(&[]);

    if restarts {
        let mut disk = MemoryStorage::default(); // all that server 1 has written
        disk.set_promise(promise).unwrap();
        disk.set_accepted_round(old).unwrap();
        disk.append_entry(Add(1)).unwrap();
        disk.set_decided_idx(1).unwrap();
        *cluster.server(1) = boot(1, disk);
    }

    // There are no more faults.
    cluster.reconnect(1, 2);
    cluster.reconnect(1, 3);
    cluster.reconnect(2, 3);
    for _ in 0..1000 {
        cluster.round(&ALL);
    }
    cluster.decide(2, &ALL);
    ALL.map(|pid| cluster.server(pid).get_decided_idx())
}

#[test]
fn a_server_that_restarts_after_an_unheard_takeover_never_rejoins() {
    assert_eq!(decided_after_an_unheard_takeover(true), [1, 2, 2]);
}

#[test]
fn without_the_restart_all_servers_converge() {
    assert_eq!(decided_after_an_unheard_takeover(false), [2, 2, 2]);
}
