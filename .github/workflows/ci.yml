# Runs the project's checks on Python 3.14, and the short tests on 3.15 too.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        part: [short, networks, rest]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: sudo REQUIRE_ALL=1 .ci/programs
      - name: Permit the user namespaces that containers need
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: REQUIRE_CONTAINERS=1 .ci/run ${{ matrix.part }}

  newest:
    name: Python 3.15, which lacks some extras
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: sudo REQUIRE_ALL=1 .ci/programs
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: make test PYTHON=python3.15

  macos:
    name: macOS, a node that buys, shares a model and keeps notes
    runs-on: macos-15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Install with only Apple's Python and tools
        run: PATH=/usr/bin:/bin:/usr/sbin:/sbin sh install.sh
      - name: Start a launchd agent, and remove it in both ways
        run: |
          export PATH="$HOME/.local/bin:$PATH"
          agent=$HOME/Library/LaunchAgents/econode.plist
          econode up --service --no-share --listen /ip4/127.0.0.1/tcp/4710
          plutil -lint "$agent"
          econode status
          econode down --no-service
          test ! -e "$agent"
          econode up --service
          econode down
          sh install.sh --uninstall
          test ! -e "$agent"
      - run: make setup-dev
      - run: sh requirements/install.sh native
      - run: >-
          .venv/bin/python -m pytest tests/system/test_other_systems.py
          tests/agents/serving/test_memory_watch.py tests/functions/executor/test_own_checks.py
