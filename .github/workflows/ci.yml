# Runs the project's checks on the oldest and the newest supported Python.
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
    name: Python ${{ matrix.python }}, ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14"]
        part: [short, networks, rest]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: sudo REQUIRE_ALL=1 .ci/programs
      - name: Permit the user namespaces that containers need
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: REQUIRE_CONTAINERS=1 .ci/run ${{ matrix.part }}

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
          python-version: "3.13"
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
          tests/serving/test_memory_watch.py tests/features/pool/test_own_checks.py
