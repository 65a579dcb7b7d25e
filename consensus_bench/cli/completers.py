"""Shell completion for the values of flags. Each source of names is imported only when it is needed."""

from collections.abc import Callable, Iterable
from pkgutil import resolve_name

import click
from click.shell_completion import CompletionItem

from consensus_bench.contract.errors import ConfigError

Completer = Callable[[click.Context, click.Parameter, str], list[CompletionItem]]


def _completer(names: Callable[[click.Context], Iterable[str]]) -> Completer:
    """Return a callback that completes the last item of a comma-separated value."""

    def complete(ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[CompletionItem]:
        before, comma, word = incomplete.rpartition(",")
        return [CompletionItem(f"{before}{comma}{name}") for name in names(ctx) if name.startswith(word)]

    return complete


def _site_names(ctx: click.Context) -> list[str]:
    from consensus_bench.inputs.latency.loading import load_topology
    from consensus_bench.scenario.shared_settings import DEFAULT_TOPOLOGY

    try:
        return list(load_topology(ctx.params.get("topology") or DEFAULT_TOPOLOGY).sites)
    except ConfigError:
        return []


sites = _completer(_site_names)
leaders = _completer(lambda ctx: ["best", "none", *_site_names(ctx)])
protocols = _completer(lambda _: resolve_name("consensus_bench.contract.registry:protocol_names")())
topologies = _completer(lambda _: resolve_name("consensus_bench.inputs.latency.loading:topology_names")())
workloads = _completer(lambda _: resolve_name("consensus_bench.simulation.workload:PRESETS"))
profiles = _completer(lambda _: resolve_name("consensus_bench.simulation.profiles:profile_names")())
faults = _completer(lambda _: [f"{kind}:" for kind in resolve_name("consensus_bench.simulation.faults.kinds:KINDS")])
