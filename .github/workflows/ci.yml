name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      # The script installs Debian packages only when it runs as root.
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends etcd-server python3-dev python3-venv
      - run: .ci/run
