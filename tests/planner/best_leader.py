"""The best leader of given replicas, by trying each. The tests check the search against it."""


def with_best_leader(placement, protocol, replicas):
    leaders = [None] if protocol == "epaxos" else range(len(replicas))
    return min((placement.evaluate([protocol], replicas, leader) for leader in leaders), key=lambda each: each.mean_ms)
