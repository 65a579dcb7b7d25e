"""What visitors type into the site's search, and the page of the manual that they need."""

SEARCHES = {
    "Kubernetes": "kubernetes-etcd",
    "k8s": "kubernetes-etcd",
    "etcd timeout": "kubernetes-etcd",
    "election timeout": "kubernetes-etcd",
    "two data centers": "two-data-centres",
    "two data centres": "two-data-centres",
    "datacenter": "two-data-centres",
    "tie-breaker": "two-data-centres",
    "tiebreaker": "two-data-centres",
    "witness": "two-data-centres",
    "Consul": "two-data-centres",
    "Vault": "two-data-centres",
    "leaderless": "leaderless",
    "EPaxos or Raft": "leaderless",
    "install": "installation",
}
