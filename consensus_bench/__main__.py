"""Runs the command line as ``python -m consensus_bench``."""

from consensus_bench.cli import main

if __name__ == "__main__":
    main()
