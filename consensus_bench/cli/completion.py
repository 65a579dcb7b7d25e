"""``consensus-bench completion SHELL``: print the shell completion script."""

import click
from click.shell_completion import get_completion_class


@click.command("completion")
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def command(shell: str) -> None:
    """Print the completion script for SHELL.

    \b
    bash:  consensus-bench completion bash > ~/.local/share/bash-completion/completions/consensus-bench
    zsh:   consensus-bench completion zsh > "${fpath[1]}/_consensus-bench"
    fish:  consensus-bench completion fish > ~/.config/fish/completions/consensus-bench.fish
    """
    from consensus_bench.cli import group

    completion_class = get_completion_class(shell)
    assert completion_class is not None, shell
    click.echo(completion_class(group, {}, "consensus-bench", "_CONSENSUS_BENCH_COMPLETE").source())
