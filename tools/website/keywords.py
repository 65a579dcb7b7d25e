"""Steers the site's search: the words by which visitors look for a page, and the pages that should rank low."""

from typing import Final

KEYWORDS: Final = {
    "docs/guide/kubernetes-etcd.md": ("Kubernetes", "k8s", "etcd", "election timeout"),
    "docs/guide/etcd-capacity.md": ("etcd capacity", "etcd load", "etcd sizing", "etcd throughput"),
    "docs/guide/replacing-a-replica.md": ("replace a replica", "replace a member", "catch up"),
    "docs/guide/retry-storms.md": ("retry storm", "metastable"),
    "docs/guide/two-data-centres.md": (
        "two data centres",
        "two data centers",
        "datacentres",
        "datacenters",
        "tie-breaker",
        "tiebreaker",
        "witness",
        "Consul",
        "Vault",
    ),
    "docs/guide/raft-or-multi-paxos.md": ("Raft or Multi-Paxos", "Raft vs Paxos", "split votes", "rolling restart"),
    "docs/guide/leaderless.md": ("leaderless", "EPaxos or Raft"),
    "docs/guide/installation.md": ("install", "setup"),
}
"""By the page's path. Each word counts alone, and a query also matches the words that it begins."""

WEIGHTS: Final = {"docs/reference/api.md": 0.3, "docs/reference/cli.md": 0.3}
"""The reference pages have a heading for each command, which would outrank the guide to that command."""
