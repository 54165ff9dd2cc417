# Runs the tests marked `full`, which .ci/run leaves out: long runs, benchmarks and all jobs.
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
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: sudo REQUIRE_ALL=1 .ci/programs
      - run: sudo apt-get install -y --no-install-recommends qemu-user
      - run: make setup-all
      - run: make test-full ARGS="-m full --strict-skips --durations=25 ${{ matrix.part }}"

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: sudo apt-get update && sudo apt-get install -y buildah podman runc debootstrap debian-archive-keyring nftables
      - run: sudo REQUIRE_ALL=1 make image-test
