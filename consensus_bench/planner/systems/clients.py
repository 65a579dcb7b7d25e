"""The settings of etcd's client and of Consul's agents, which decide for how long a silent server keeps its turn."""

from typing import Final

import msgspec

LEAST_KEEPALIVE_S: Final = 10
"""grpc-go raises any shorter interval to this (its KeepaliveMinPingTime), so it is the advised one."""
_KEEPALIVE_TIMEOUT_S: Final = 3
"""Several times the longest round trip on Earth, so that a lost packet closes no connection."""
_CONSUL_HOLD_S: Final = 7
"""A server holds a call for this long during an election (its rpc_hold_timeout)."""
CONSUL_CALL_TIMEOUT_MS: Final = 10_000.0


class ClientSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The configuration ``lines`` of a system's clients, and ``where`` to put them.

    With them, a hung server keeps its turn for ``drop_after_ms``, and a request waits there for ``timeout_ms``.
    ``dead_host`` says how such a host differs from a hung process, and ``without`` what happens by default.
    """

    where: str
    lines: list[str]
    drop_after_ms: float
    timeout_ms: float
    dead_host: str
    without: str


def keepalive_drop_ms(interval_s: float, timeout_s: float) -> float:
    """gRPC pings a connection that has been silent for the interval, and closes it if no answer comes in time.

    On Linux it also makes that timeout the socket's ``TCP_USER_TIMEOUT``. The kernel of a hung process still
    acknowledges what it receives, so only a dead host is dropped that early.
    """
    return 1000.0 * (max(interval_s, LEAST_KEEPALIVE_S) + timeout_s)


def etcd_client(request_timeout_ms: float) -> ClientSettings:
    """Only a closed connection takes a member out of this client's rotation."""
    drop_after_ms = keepalive_drop_ms(LEAST_KEEPALIVE_S, _KEEPALIVE_TIMEOUT_S)
    return ClientSettings(
        where="clientv3.Config of every client",
        lines=[
            f"DialKeepAliveTime: {LEAST_KEEPALIVE_S} * time.Second, "
            f"DialKeepAliveTimeout: {_KEEPALIVE_TIMEOUT_S} * time.Second,"
        ],
        drop_after_ms=drop_after_ms,
        timeout_ms=min(request_timeout_ms, drop_after_ms),  # closing the connection ends its requests
        dead_host=f"A client on Linux drops a dead host after {_KEEPALIVE_TIMEOUT_S} s.",
        without="Without the keepalive, a hung member's share of all requests fails for as long as it hangs.",
    )


def consul_agent(call_timeout_ms: float) -> ClientSettings:
    """An agent ignores its caller's timeout, and moves to the next server when one of its own calls fails."""
    return ClientSettings(
        where="configuration of every client agent (1.13.3 or later)",
        lines=[f'limits {{ rpc_client_timeout = "{call_timeout_ms / 1000:g}s" }}'],
        drop_after_ms=call_timeout_ms,
        timeout_ms=call_timeout_ms,
        dead_host="So does a dead host.",
        without="By default, an agent waits there for up to 60 s, unless gossip reports the failure first.",
    )


def consul_agent_warnings(call_timeout_ms: float) -> list[str]:
    """Warn of a timeout that ends the calls which a healthy server holds."""
    if call_timeout_ms > 1000 * _CONSUL_HOLD_S:
        return []
    return [f"A server holds calls for up to {_CONSUL_HOLD_S} s during an election, so this timeout makes some fail."]
