"""The entry points of the shipped hosts. Each is declared by the ``host.json`` in its folder of ``hosts/``."""

from consensus_bench.hosted.protocol import find_hosted

EtcdRaft = find_hosted("lib-etcd-raft")
RaftRs = find_hosted("lib-raft-rs")
OmniPaxos = find_hosted("lib-omnipaxos")
