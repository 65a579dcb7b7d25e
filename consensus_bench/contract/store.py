"""The replicated state machine, a key-value store. Each replica has its own copy, which a crash clears."""

from consensus_bench.contract.values import Command, Key


def apply(store: dict[Key, int], command: Command) -> int | None:
    """Apply ``command`` to ``store``. Return the current value for a get, the old one for a swap and None for a put."""
    kind = command.kind
    if kind == "put":
        store[command.key] = command.value
        return None
    if kind == "get":
        return store.get(command.key)
    if kind == "swap":
        old = store.get(command.key)
        store[command.key] = command.value
        return old
    raise ValueError(f"a command of kind '{kind}' cannot be executed")
