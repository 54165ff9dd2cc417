# Everything a person or CI does with Econode; `make` lists it. Needs Python 3.14 or 3.15 with venv.
.SUFFIXES:
.NOTPARALLEL:
.PHONY: help setup setup-dev setup-market setup-mcp setup-a2a setup-otel setup-dask setup-scripts setup-native setup-meaning setup-examples example examples-test guest test test-full lint types api-test browser-test check devnet jobs soak chaos bench sim-nightly market-nightly fuzz fuzz-nightly lock debian-test image-test install-test clean alerts-check deploy-check

BIN = .venv/bin
ARGS =
NAME =
NODES = $(if $(filter best_value ensemble federated,$(NAME)),8,4)
# More workers than cores, since many tests wait for timers and processes.
WORKERS = 4
PYTEST = $(BIN)/python -m pytest -n $(WORKERS) --dist loadfile
# A marker whose tests `make test` and `make test-networks` leave out, since another target runs them.
WITHOUT =
SHORT = not full$(if $(WITHOUT), and not $(WITHOUT))
# Without bytecode, each of hundreds of processes would compile its modules anew.
unexport PYTHONDONTWRITEBYTECODE

# The extras that .venv has: `make setup` lifts them with the rest, and puts them into a new .venv.
EXTRAS := $(wildcard $(patsubst %,.venv/%.stamp,market mcp a2a otel dask scripts native meaning))

# What was made by a Python that has gone, or in another folder, is made anew.
ifneq ($(wildcard .venv/run.stamp),)
ifneq ($(shell sh requirements/install.sh check),whole)
$(shell rm -f .venv/*.stamp)
endif
endif

help: ## List these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-14s %s\n", $$1, $$2 }' Makefile

setup: .venv/project.stamp .venv/native.stamp $(EXTRAS) ## Make .venv with the locked dependencies and the command econode
	@sh requirements/install.sh bubblewrap

setup-dev: .venv/tools.stamp ## The same, with the tools for tests and checks
	@:

setup-market: .venv/project.stamp .venv/market.stamp ## The same as setup, with the solver CP-SAT for auctions of bundles
	@:

setup-mcp: .venv/project.stamp .venv/mcp.stamp ## The same as setup, with what `econode mcp` needs
	@:

setup-a2a: .venv/project.stamp .venv/a2a.stamp ## The same as setup, with what `econode a2a` and `serve --a2a` need
	@:

setup-otel: .venv/project.stamp .venv/otel.stamp ## The same as setup, with what sends spans to OpenTelemetry
	@:

setup-dask: .venv/project.stamp .venv/dask.stamp ## The same as setup, with what `econode serve --dask` needs
	@:

setup-scripts: .venv/project.stamp .venv/scripts.stamp ## The same as setup, with what runs scripts that come with tasks
	@:

setup-native: setup ## The same as setup, which includes what runs functions and commands
	@:

setup-meaning: .venv/project.stamp .venv/meaning.stamp ## The same as setup, with what searches notes by meaning
	@:

setup-examples: .venv/examples.stamp ## The same as setup, with what the programs in docs/examples need
	@:

# Each stamp is written last: an interrupted step leaves none and is done anew.
.venv/run.stamp: requirements/build.lock requirements/requirements.lock
	@sh requirements/install.sh run
	@touch $@

.venv/dev.stamp: .venv/run.stamp requirements/requirements-dev.lock
	@sh requirements/install.sh dev
	@touch $@

.venv/market.stamp: .venv/run.stamp requirements/requirements-market.lock
	@sh requirements/install.sh market
	@touch $@

.venv/mcp.stamp: .venv/run.stamp requirements/requirements-mcp.lock
	@sh requirements/install.sh mcp
	@touch $@

.venv/a2a.stamp: .venv/run.stamp requirements/requirements-a2a.lock
	@sh requirements/install.sh a2a
	@touch $@

.venv/otel.stamp: .venv/run.stamp requirements/requirements-otel.lock
	@sh requirements/install.sh otel
	@touch $@

.venv/dask.stamp: .venv/run.stamp requirements/requirements-dask.lock
	@sh requirements/install.sh dask
	@touch $@

.venv/scripts.stamp: .venv/project.stamp requirements/requirements-scripts.lock
	@sh requirements/install.sh scripts
	@$(BIN)/python -m node.scripts.prepare
	@touch $@

.venv/native.stamp: .venv/run.stamp requirements/requirements-native.lock
	@sh requirements/install.sh native
	@touch $@

.venv/meaning.stamp: .venv/run.stamp requirements/requirements-meaning.lock
	@sh requirements/install.sh meaning
	@touch $@

.venv/functions.stamp: .venv/native.stamp requirements/requirements-functions.lock
	@sh requirements/install.sh functions
	@touch $@

.venv/agents.stamp: .venv/run.stamp requirements/requirements-agents.lock
	@sh requirements/install.sh agents
	@touch $@

.venv/examples.stamp: .venv/scripts.stamp requirements/requirements-examples.lock
	@sh requirements/install.sh examples
	@touch $@

.venv/browser.stamp: .venv/dev.stamp requirements/requirements-browser.lock
	@sh requirements/install.sh browser
	@touch $@

.venv/fuzz.stamp: .venv/dev.stamp requirements/requirements-fuzz.lock
	@sh requirements/install.sh fuzz
	@touch $@

LISTS = $(filter-out fuzz guest,$(patsubst requirements/requirements-%.lock,%,$(wildcard requirements/requirements-*.lock)))

.PHONY: setup-all
setup-all: .venv/all.stamp ## Install every extra and all that .ci/run needs, in one step
	@:

.venv/all.stamp: .venv/project.stamp $(LISTS:%=requirements/requirements-%.lock)
	@sh requirements/install.sh together $(LISTS)
	@$(BIN)/python -m node.scripts.prepare
	@touch $@ && touch -r $@ .venv/tools.stamp $(LISTS:%=.venv/%.stamp)

TOOLS = dev mcp a2a otel dask scripts native meaning
.venv/tools.stamp: .venv/project.stamp $(TOOLS:%=requirements/requirements-%.lock)
	@sh requirements/install.sh together $(TOOLS)
	@$(BIN)/python -m node.scripts.prepare
	@$(BIN)/python -m compileall -qq -j 0 econode identity crdt protocols node devnet
	@touch $@ && touch -r $@ $(TOOLS:%=.venv/%.stamp)

.venv/project.stamp: .venv/run.stamp pyproject.toml
	@sh requirements/install.sh project
	@touch $@

.PHONY: quick registries
quick: ## Check style, types, generated files and lists in minutes, and report every failure
	@$(MAKE) --no-print-directory --keep-going lint registries types

registries: WORKERS = 2
registries: setup-dev
	@$(PYTEST) -m "not full and registry" --tb=short $(ARGS)

test: WORKERS = 3
test: WITHOUT = registry
test: setup-dev ## Run the short tests, and the main uses on two real nodes; ARGS="-k word" chooses
	@$(PYTEST) -m "$(SHORT) and not networks" $(ARGS)

.PHONY: test-networks
test-networks: setup-dev .venv/browser.stamp .venv/functions.stamp .venv/agents.stamp ## Run the tests of real and simulated networks, and of the dashboard
	@$(PYTEST) -m "$(SHORT) and networks" --ignore tests/system/test_readme_lines.py $(ARGS)

.PHONY: test-changed test-sample
SINCE = HEAD
test-changed: setup-all ## Run the tests near your uncommitted changes; SINCE=main adds those of a branch
	@files=$$($(BIN)/python -m tests.changed "$(SINCE)") && $(PYTEST) -m "not full" $$files $(ARGS)

SEED = $(shell git rev-parse --short=12 'HEAD^{tree}' 2>/dev/null || date +%F)
test-sample: WORKERS = 2
test-sample: setup-all ## Run a few of the long tests, which the commit chooses; SEED=word draws others
	$(PYTEST) -vv --sample $(SEED) $(ARGS)

test-networks test-full: .venv/examples.stamp
test-full: WORKERS = 2
test-full: setup-dev .venv/browser.stamp .venv/functions.stamp .venv/agents.stamp ## Run the tests, with the long ones, the benchmarks and all jobs
	@$(PYTEST) $(ARGS)

.PHONY: generate
generate: setup-dev ## Regenerate the blocking client, response types, references, CDDL schema, protocol example and vectors
	@$(BIN)/python tools/generate_blocking.py
	@$(BIN)/python tools/generate_responses.py
	@$(BIN)/python tools/generate_options.py
	@$(BIN)/python docs/generate.py
	@$(BIN)/python docs/protocol_cddl.py --write
	@$(BIN)/python docs/protocol_example.py --write
	@$(BIN)/econode vectors generate tests/vectors

lint: setup-dev ## Check style and formatting
	@$(BIN)/ruff check .; found=$$?; \
	    $(BIN)/ruff format --check . || { echo "remedy: run $(BIN)/ruff format ."; exit 1; }; exit $$found

browser-test: setup-dev .venv/browser.stamp ## Test the dashboard in a headless Chromium, if the system has one
	@$(BIN)/python -m pytest tests/browser $(ARGS)

api-test: setup-dev ## Ask the local API more than 2,000 made-up requests; ECONODE_API_CASES sets how many
	@$(BIN)/python -m pytest -s tests/api/test_contract.py $(ARGS)

types: setup-dev .venv/agents.stamp ## Check types
	@$(BIN)/mypy

check: test quick ## Tests, style and types

devnet: setup ## Run a command and tasks on four local nodes; ARGS="--nodes 7 --exit"
	@$(BIN)/econode devnet $(ARGS)

example: export PROGRAM = python docs/examples/$(NAME).py $(ARGS)
example: .venv/examples.stamp ## Run a program of docs/examples on a network of its own; NAME=ensemble
	@test -f "docs/examples/$(NAME).py" || { echo "give a NAME from the examples in docs/extras/devnet.md" >&2; exit 2; }
	@$(BIN)/econode devnet --nodes $(NODES) --run "$$PROGRAM"

examples-test: setup-dev .venv/examples.stamp ## Test the manual's examples, with scikit-learn and Optuna
	@$(BIN)/python -m pytest tests/system/test_examples.py tests/system/test_examples_on_nodes.py $(ARGS)

jobs: setup .venv/functions.stamp .venv/agents.stamp ## Run real jobs on real nodes with defaults alone; ARGS="batch --full"
	@$(BIN)/econode bench jobs $(ARGS)

soak: setup ## Let real nodes live through an hour of everything; ARGS="--minutes 120"
	@$(BIN)/econode soak $(ARGS)

chaos: setup ## Let things go wrong in a local network, one plan after the other; ARGS="--storms 48"
	@$(BIN)/python -m devnet.chaos.table $(ARGS)
	@test -n "$(ARGS)" || $(BIN)/econode bench floods

bench: setup ## Measure; ARGS="limits"
	@$(BIN)/econode bench $(ARGS)

sim-queues: setup ## Simulate 10,000 weeks of a seller's queue, the market for commands, and 10,000 sweeps
	$(BIN)/python -m devnet.sim.queues.weeks 10000
	$(BIN)/python -m devnet.sim.queues.figures 20
	$(BIN)/python -m devnet.sim.queues.liars 20
	$(BIN)/python -m devnet.sim.queues.sweeps 10000

.PHONY: sim-queues
sim-nightly: setup ## Simulate all night: seeds, Twins scenarios, defects; ends with 1 at a violation
	$(BIN)/econode sim run --seeds 20000 --jobs 2 $(ARGS)
	@for nodes in 5 6 7 10; do \
	    $(BIN)/econode sim run --seeds 3000 --nodes $$nodes --jobs 2 $(ARGS) || exit 1; done
	$(BIN)/econode sim twins --scenarios 200000 --jobs 2 $(ARGS)
	$(BIN)/econode sim defects --jobs 2 $(ARGS)
	$(BIN)/econode sim actors --seeds 20000 --jobs 2 $(ARGS)
	$(BIN)/econode sim groups --lives 5000 --jobs 2
	$(BIN)/python -m devnet.sim.pool.run 10000

market-nightly: setup ## Put the market on trial: 5,000 seeds, then every defect
	$(BIN)/econode sim market --seeds 5000 --jobs 2 $(ARGS)
	$(BIN)/python -m devnet.experiments.market_votes --seeds 2000 --jobs 2
	$(BIN)/econode sim market --defects --jobs 2 $(ARGS)

fuzz: setup-dev .venv/fuzz.stamp ## Look for messages that a decoder does not refuse as it should; ARGS="hop yamux"
	@$(BIN)/python -m tests.fuzz.run $(ARGS)

fuzz-nightly: setup-dev .venv/fuzz.stamp ## The same for 10 million inputs, and a million messages of anti-entropy
	ECONODE_FUZZ_MESSAGES=1000000 $(BIN)/python -m pytest tests/crdt/test_fuzz.py $(ARGS)
	ECONODE_FUZZ_MESSAGES=10000000 $(BIN)/python -m tests.fuzz.run

lock: ## Resolve requirements/*.in into the locks; ARGS=--upgrade lifts pins
	@sh requirements/lock.sh $(ARGS)

guest: ## Build the Python that runs scripts anew, and print its digest
	@sh requirements/guest.sh

.venv/docs.stamp: .venv/run.stamp requirements/requirements-docs.lock
	@sh requirements/install.sh docs
	@touch $@

.PHONY: docs
docs: .venv/docs.stamp ## Build the manual as a site in out/site; a broken link or anchor fails
	@$(BIN)/mkdocs build $(ARGS)

alerts-check: ## Check and test docs/alerts.yml with Prometheus' promtool, if it is there
	@if command -v promtool >/dev/null; then \
	    promtool check rules docs/alerts.yml && promtool test rules docs/alerts.test.yml; \
	else echo "SKIPPED: alerts-check: no promtool (Debian: the package prometheus)"; \
	    test -z "$$REQUIRE_ALL"; fi

deploy-check: ## Check the manifests and the unit in deploy/ with kubernetes-validate and systemd-analyze
	@bash .ci/deploy-check

debian-test: ## Test and devnet in a bare Debian root (needs root and debootstrap)
	@bash .ci/bare-debian

.PHONY: guest-test
guest-test: ## Services, a reboot, an upgrade and removal in an emulated Debian (needs root, qemu and debootstrap)
	@bash .ci/guest-test

image-test: setup-dev ## Run the manual's containers under a Docker engine of their own (needs root, dockerd, buildah and debootstrap)
	@bash .ci/image-test $(ARGS)

.PHONY: readme-test
readme-test: setup-dev ## Paste the README's first lines in a new clone, as an ordinary user (needs root)
	@$(BIN)/python -m pytest -m "not full" tests/system/test_readme_lines.py $(ARGS)

install-test: setup-dev ## Paste the README's lines as two ordinary users (needs root); then install by pip, uv and pipx
	@$(BIN)/python -m pytest tests/system/test_readme_lines.py tests/system/test_install_lines.py
	@bash .ci/install-test

clean: ## Remove .venv and what the tools left
	rm -rf .venv .mypy_cache .pytest_cache .ruff_cache .hypothesis build dist ./*.egg-info
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
