"""Translates a plan into settings for etcd, Consul, Vault and CockroachDB."""
