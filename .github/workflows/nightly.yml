# Runs all tests as root, with those marked `full`: long runs, extras, benchmarks and all jobs.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-24.04
    # Network namespaces and mounts need privileges. The tests of the installation act as other
    # users, who need the tests' version of Python in /usr/bin, as Debian 12 has it.
    container:
      image: python:3.11-bookworm
      options: --privileged --init --shm-size=2g
    env:
      UV_PYTHON_INSTALL_DIR: /opt/pythons
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        part:
          - tests/system
          - tests/features
          - tests/sim
          - tests/bench
          - --ignore=tests/system --ignore=tests/features --ignore=tests/sim --ignore=tests/bench
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      # git and pip distrust folders of another user.
      - run: chown -R root:root . "$HOME"
      - run: REQUIRE_ALL=1 .ci/programs
      - run: apt-get install -y --no-install-recommends qemu-user
      - run: make setup-all
      # Some tests need a second version of Python.
      - run: .venv/bin/uv python install 3.12
      - run: make test-full ARGS="--strict-skips --require-root --durations=25 ${{ matrix.part }}"

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: sudo apt-get update && sudo apt-get install -y buildah podman runc debootstrap debian-archive-keyring nftables
      - run: sudo REQUIRE_ALL=1 make image-test
