# Runs all tests as root, with those marked `full`: long runs, extras, benchmarks and all jobs.
# Further jobs run each long target of the Makefile, and the tests that need special programs.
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
    # users, who must be able to run the tests' Python.
    container:
      image: python:3.14-trixie
      options: --privileged --init --shm-size=2g
    env:
      UV_PYTHON_INSTALL_DIR: /opt/pythons
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        part:
          - tests/system
          - tests/exec tests/functions
          - tests/sim
          - tests/bench
          - --ignore=tests/system --ignore=tests/exec --ignore=tests/functions --ignore=tests/sim --ignore=tests/bench
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      # git and pip distrust folders of another user.
      - run: chown -R root:root . "$HOME"
      - run: REQUIRE_ALL=1 .ci/programs
      - run: apt-get install -y --no-install-recommends qemu-user libc6-arm64-cross debootstrap
      - run: make setup-all
      # Some tests need a second version of Python.
      - run: .venv/bin/uv python install 3.11
      - run: make test-full ARGS="--strict-skips --require-root --durations=25 ${{ matrix.part }}"

  targets:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        command:
          - make sim-nightly
          - make sim-queues
          - make market-nightly
          - make fuzz-nightly
          - make chaos
          - make soak
          - make jobs ARGS="club --full"
          - make jobs ARGS="overnight --full"
          - make jobs ARGS="pair --full"
          - make install-test
          - make debian-test
          - make guest-test
          - make image-test
          - make alerts-check
          - make deploy-check
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: sudo REQUIRE_ALL=1 .ci/programs
      - run: >-
          sudo apt-get install -y buildah debootstrap debian-archive-keyring
          qemu-system-x86 prometheus python3-venv
      - run: pipx install kubernetes-validate
      - run: sudo env "PATH=$PATH" REQUIRE_ALL=1 ${{ matrix.command }}

  processors:
    runs-on: ubuntu-24.04
    container: python:3.14-trixie  # for qemu 10
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install -y --no-install-recommends qemu-user
      - run: make test-full ARGS="tests/functions/native/test_libraries.py -k emulated"

  codex:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      MODEL: qwen2.5-0.5b-instruct-q4_k_m.gguf
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make setup-all
      - run: .ci/programs
      - run: conda create -y -p out/programs --override-channels -c conda-forge 'llama.cpp=*=cpu*'
      - run: npm install --global --prefix out/programs @openai/codex
      - run: .venv/bin/uvx --from huggingface-hub hf download Qwen/Qwen2.5-0.5B-Instruct-GGUF "$MODEL" --local-dir out
      # Codex gets no interface but loopback.
      - run: |
          sudo env "PATH=$PATH:$PWD/out/programs/bin" unshare --net --pid --fork --mount-proc sh -e <<END
          ip link set lo up
          llama-server --model out/$MODEL --jinja --ctx-size 32768 --port 8080 &
          curl --fail --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1:8080/health
          MODEL_SERVERS=http://127.0.0.1:8080/v1 make test-full ARGS="tests/models tests/exec -k codex"
          END
