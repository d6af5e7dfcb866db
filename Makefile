# One command each: demo, test, check, bench. The virtual environment and every tool are made on first use;
# a target installs what it needs and no more. uv installs, in a tenth of pip's time.

PY      ?= python3
VENV    := .venv
BIN     := $(VENV)/bin
DEMO_ARGS ?=
PAPERS  ?= privacy tcr baas dpe mta
# Containers often forbid Python to keep what it compiles. Here dozens of processes start, and each would compile all again.
export PYTHONDONTWRITEBYTECODE =

PIP     = $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile --constraint constraints.txt
INSTALL = $(BIN)/uv pip install --quiet --python $(BIN)/python --constraint constraints.txt

# Six processes keep two cores busy: much of the time, tests of platforms wait.
PYTEST = $(BIN)/pytest -q -n 6 --dist loadfile --no-loadscope-reorder --ignore tests/browser
USUAL  = -m 'not slow and not docker and not ray'
# These files take as long as all others together.
THOROUGH = $(shell cat tests/thorough.txt)

# The linters see all folders of the package as one.
HOUSE = PYTHONPATH=$(VENV)/layers $(BIN)/python docs/house_picture.py

.PHONY: help demo vision pictures test test-thorough test-all test-processes test-programs test-maps test-functions test-ready-models test-door test-study test-once test-docker test-browser test-chains test-kubernetes test-ray test-release test-rest ci-platforms ci-models check layers house \
	quick images release bench mutants mutants-ledger mutants-market mutants-contracts invariants slither sim-long sim-fresh gas artifacts docs clean

help: ## this list
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /\1\t/' | expand -t 14

$(BIN)/uv:
	$(PY) -m venv $(VENV)
	$(PIP) uv

$(VENV)/.lab: pyproject.toml constraints.txt | $(BIN)/uv
	$(INSTALL) -e '.[lab]'
	@touch $@

$(VENV)/.dev: pyproject.toml constraints.txt | $(BIN)/uv
	$(INSTALL) -e '.[dev,learn]'
	@# The allocators' kernels are compiled once here; every later process takes them from numba's cache.
	$(BIN)/python -c 'from edgora.allocator import registry; [registry.policy("mta", n) for n in ("priced", "exact", "qlearning")]'
	@touch $@ $(VENV)/.lab

$(VENV)/.collected: $(VENV)/.dev | node_modules/.ready
	@# Python compiles what is imported. Processes of pytest that begin at the same time would each compile all of it.
	@$(BIN)/pytest -q --collect-only --ignore tests/browser $(addprefix --ignore=,$(THOROUGH)) >/dev/null
	@# Or several of them would wait for the first that needs the runtime.
	$(BIN)/edgora runtime install python
	@touch $@

$(VENV)/.references: $(VENV)/.dev
	@# torch first, and by pip: a resolver that may choose takes the newest build with gigabytes of CUDA.
	$(PIP) torch==2.13.0
	@# By their names: to install edgora again would take it away for a moment from what runs beside this.
	$(INSTALL) stable-baselines3 sb3-contrib sentence-transformers
	@touch $@

node_modules/.ready: package.json package-lock.json
	npm ci --silent --no-fund --no-audit --ignore-scripts
	@touch $@

demo: $(VENV)/.lab ## four nodes, a fleet, >= 24 real tasks, in one process; about a minute
	$(BIN)/edgora demo $(DEMO_ARGS)

test: $(VENV)/.collected node_modules/.ready ## the quick tests; they need no container engine
	@command -v redis-server >/dev/null || { [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null \
	  && { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq redis-server >/dev/null; }; } \
	  || echo "redis-server is not installed: the Redis tests will be skipped" >&2
	@$(PYTEST) $(USUAL) $(addprefix --ignore=,$(THOROUGH))

test-thorough: $(VENV)/.dev node_modules/.ready ## what `make test` has no time for: faults, fuzzing, simulations, solvers and learners
	@$(PYTEST) $(USUAL) $(THOROUGH)

$(VENV)/.vision: $(VENV)/.lab
	$(INSTALL) -e '.[models,native]'
	@touch $@

vision: $(VENV)/.vision ## "What is this?" on the page: servers run ResNet-50, DETR and MiniLM; downloads 360 MB once
	$(BIN)/edgora demo --serve --scenario vision $(DEMO_ARGS)

pictures: $(VENV)/.dev node_modules/.ready ## the screenshots of the README and the manual, from today's page
	PYTHONPATH=tests $(BIN)/python -m browser.pictures docs/images/board

test-all: $(VENV)/.references node_modules/.ready ## the slow ones too, with examples that nobody has seen
	$(PYTEST) --hypothesis-profile random -m 'not docker and not ray'

test-processes: $(VENV)/.dev node_modules/.ready ## whole consortia as processes: chaos, a lost disk, hosts on a lossy network
	$(BIN)/pytest -q -n 2 tests/e2e/test_hosts.py tests/e2e/test_node_processes.py tests/e2e/test_chaos.py --dist loadfile

test-programs: $(VENV)/.dev node_modules/.ready ## programs of seconds on a platform as it comes: files, slow runs, cancelling, large memory
	$(BIN)/pytest -q -m slow tests/integration/test_programs.py tests/integration/test_long_tasks.py \
	  tests/integration/test_programs_with_files.py

test-maps: $(VENV)/.dev node_modules/.ready ## maps of functions, the executor with Dask, a server that hangs, and a map that survives two kills
	$(BIN)/pytest -q -m slow tests/integration/test_maps.py tests/integration/test_function_maps.py tests/e2e/test_map_survives.py

test-functions: $(VENV)/.dev node_modules/.ready ## calls and scripts on a platform, with packages and files; members that share a build of Python
	$(BIN)/pytest -q -m slow tests/integration/test_functions.py tests/integration/test_python_runtime.py

test-models: $(VENV)/.dev node_modules/.ready ## ONNX models in the sandbox and natively; the first time, it compiles the runtime
	$(BIN)/edgora runtime install onnx
	$(BIN)/pytest -q -m slow tests/unit/compute/onnx_runtime/test_onnx.py tests/integration/test_onnx_runtime.py \
	  tests/unit/compute/own_models tests/integration/test_own_models.py
	$(BIN)/pytest -q -m slow tests/integration/test_models.py tests/integration/test_js_models.py

test-ready-models: $(VENV)/.references node_modules/.ready ## real weights, against transformers, on a platform, and from a phone-sized Chromium: 450 MB
	$(BIN)/pytest -q -m slow tests/unit/client/models/test_references.py tests/integration/test_ready_models.py
	$(BIN)/pytest -q -m slow tests/browser/test_vision.py

test-door: $(VENV)/.dev node_modules/.ready ## the gateway's jobs and limit; its scripts and models, with Triton's and OpenAI's clients; examples/
	$(BIN)/pytest -q -m slow tests/integration/test_gateway.py tests/integration/test_front_door.py tests/integration/test_demo.py

test-study: $(VENV)/.dev ## a sole policy on live servers that are as slow as their scenario
	$(BIN)/pytest -q -m slow tests/integration/test_study.py tests/integration/test_study_scenarios.py tests/unit/deploy/virtual

test-once: $(VENV)/.dev node_modules/.ready ## every flow that sends a transaction, with each of its calls lost, delayed, repeated, garbled or killed
	$(BIN)/pytest -q -m slow tests/chain/test_once.py

test-docker: $(VENV)/.dev node_modules/.ready ## the container tests: needs a running engine
	EDGORA_REQUIRE_DOCKER=1 $(BIN)/pytest -q -m docker tests/e2e

test-browser: $(VENV)/.dev node_modules/.ready ## the board in a real Chromium, against the embedded platform
	@command -v chromium-headless-shell >/dev/null || command -v chromium >/dev/null || { [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null \
	  && { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq chromium-headless-shell >/dev/null; }; } \
	  || { echo "chromium is not installed: the board cannot be tested" >&2; exit 1; }
	$(BIN)/pytest -q -m browser --timeout 900 tests/browser

HARDHAT = run/hardhat/node_modules/hardhat/dist/src/cli.js

$(HARDHAT):
	rm -rf run/hardhat
	@# Hardhat needs Node 22.13, also to be installed. If the machine's is older, conda-forge has one.
	node -e 'const [a, b] = process.versions.node.split("."); process.exit(1000 * a + +b < 22013 ? 1 : 0)' \
	  || micromamba create -q -y -p $(CURDIR)/run/hardhat/node -c conda-forge nodejs=22 \
	  || { echo "install Node 22.13 or later, or micromamba" >&2; exit 1; }
	PATH="$(CURDIR)/run/hardhat/node/bin:$$PATH" \
	  npm install --prefix run/hardhat --no-package-lock --silent --no-fund --no-audit --ignore-scripts hardhat@3.18.0

test-chains: $(VENV)/.dev node_modules/.ready $(HARDHAT) ## the chain's tests under Osaka's and Amsterdam's rules, and without a base fee: 300 MB
	$(BIN)/pytest -q tests/chain/test_chain_port.py tests/chain/test_leaving.py tests/integration/test_amsterdam.py \
	  tests/integration/test_money_page.py tests/api/test_duties_on_the_chain.py \
	  -k 'osaka or amsterdam or no_base_fee or money_page or blocks_no_later_one'

run/kubernetes/bin/kube-apiserver:
	@command -v micromamba >/dev/null || { echo "micromamba is not installed: see https://mamba.readthedocs.io" >&2; exit 1; }
	micromamba create --yes --quiet --prefix $(CURDIR)/run/kubernetes --override-channels --channel conda-forge \
	  kubernetes-server=1.34 kubernetes-helm=4 etcd

test-kubernetes: $(VENV)/.dev run/kubernetes/bin/kube-apiserver ## the chart's upgrades on a real API server and controller manager: 700 MB
	$(BIN)/pytest -q tests/helm

$(VENV)/.ray: $(VENV)/.dev
	@# Edgora itself stays as it is: other tests may use it meanwhile.
	$(INSTALL) 'ray[client]'
	@touch $@

test-ray: $(VENV)/.ray ## experiments on a real Ray of this machine: 250 MB
	$(BIN)/pytest -q tests/unit/adapters/workers/test_workers.py tests/unit/allocator/test_experiment.py -m ray

ci-platforms: $(VENV)/.dev node_modules/.ready
	EDGORA_REQUIRE_DOCKER=1 $(BIN)/pytest -q -m docker tests/e2e/test_containers.py
	$(BIN)/pytest -q -m 'not docker' tests/e2e/test_stored_data.py tests/e2e/test_wheel.py tests/e2e/test_chart.py \
	  tests/e2e/test_node_processes.py tests/e2e/test_chaos.py tests/e2e/test_trust_live.py tests/e2e/test_core_dumps.py

ci-models: $(VENV)/.dev node_modules/.ready
	$(BIN)/edgora runtime install onnx
	$(BIN)/pytest -q -m slow tests/unit/compute/onnx_runtime/test_onnx.py tests/integration/test_own_models.py \
	  tests/integration/test_front_door.py tests/integration/test_study.py tests/integration/test_limits.py

test-rest: test-all quick test-docker test-browser test-chains test-kubernetes test-ray invariants slither ## all that CI has no time for: hours

images: ## the platform's container images; needs a running engine
	@# One after the other: an engine without BuildKit would make the shared layers twice at a time.
	for service in genesis allocator fleet; do docker compose build $$service || exit 1; done

check: $(VENV)/.dev node_modules/.ready layers ## lint, types, layers, committed artifacts
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/python -m edgora.contracts.build --check
	$(BIN)/python -m edgora.compute.kernels check
	node clients/tools/vendor.mjs --check
	node_modules/.bin/tsc -p clients/tsconfig.json
	$(BIN)/python -m edgora.allocator.reproduce.page --check
	$(HOUSE) --check

layers: $(VENV)/.dev
	@rm -rf $(VENV)/layers && mkdir -p $(VENV)/layers/edgora
	@for folder in contracts services allocator clients deploy cli; do \
	  find $(CURDIR)/$$folder/edgora/* -maxdepth 0 ! -name __pycache__ -exec ln -s {} $(VENV)/layers/edgora/ \; ; done
	PYTHONPATH=$(VENV)/layers $(BIN)/lint-imports --no-cache

house: layers ## the picture of docs/house.md, drawn from the imports
	$(HOUSE)

artifacts: $(VENV)/.dev node_modules/.ready ## rebuild contract artifacts and kernels
	$(BIN)/python -m edgora.contracts.build
	$(BIN)/python -m edgora.compute.kernels build
	node clients/tools/vendor.mjs

$(VENV)/.docs: pyproject.toml constraints.txt | $(VENV)/.lab
	$(INSTALL) -e '.[docs]'
	@touch $@

docs: $(VENV)/.docs ## the manual as a site with search, in run/manual/site
	$(BIN)/python docs/reference.py
	$(BIN)/python docs/site.py

release: $(VENV)/.dev ## wheel, source archive, bill of materials, manual, chart and images of the last commit, in dist
	rm -rf dist
	$(BIN)/python deploy/release.py

test-release: $(VENV)/.dev node_modules/.ready ## a release made twice and installed; its chart; servers upgraded to it, from the first one and under load
	$(BIN)/pytest -q -m 'not docker' tests/e2e/test_release.py tests/e2e/test_wheel.py tests/e2e/test_chart.py \
	  tests/e2e/test_stored_data.py tests/e2e/test_rolling_upgrade.py tests/e2e/test_engine_move.py

quick: $(VENV)/.references node_modules/.ready ## every table and figure of the papers, and their notebooks, with few seeds; PPO and torch
	@# Two papers at a time, the longest first. torch is slower for networks this small; its tests follow below.
	printf '%s\n' $(PAPERS) | xargs -P 2 -I PAPER $(BIN)/edgora reproduce PAPER --quick --library numpy --out run/quick
	$(BIN)/python docs/notebooks.py run/quick/notebooks
	$(BIN)/pytest -q -m slow tests/integration/test_own_learner.py tests/integration/test_torch_learners.py tests/released/test_restored.py

bench: $(VENV)/.dev node_modules/.ready ## what trust costs: end to end beside the direct call
	$(BIN)/edgora bench spine

mutants: mutants-ledger mutants-market mutants-contracts ## planted bugs: each must be caught

mutants-ledger: $(VENV)/.dev
	$(BIN)/python tests/sim/mutants.py

mutants-market: $(VENV)/.dev
	$(BIN)/python tests/unit/market/mutants.py

mutants-contracts: $(VENV)/.dev node_modules/.ready
	$(BIN)/python tests/chain/mutants.py

invariants: node_modules/.ready ## what the contract must never do, on random calls, by forge
	cd contracts && FOUNDRY_PROFILE=invariants ../node_modules/@foundry-rs/forge-*/bin/forge test --offline

slither: $(VENV)/.dev node_modules/.ready ## static analysis of the contract; what it may say is in contracts/slither.config.json
	cd contracts && PATH="$$(echo $(CURDIR)/node_modules/@foundry-rs/forge-*/bin):$$PATH" \
	  $(CURDIR)/$(BIN)/uv tool run --python $(CURDIR)/$(BIN)/python --from slither-analyzer==0.11.6 slither .

sim-long: $(VENV)/.dev ## 1,000 seeded fault schedules of the ledger
	$(BIN)/edgora sim --seeds 0..999 --json

sim-fresh: $(VENV)/.dev ## a few fault schedules whose seeds follow from the commit; a finding is reported, and fails nothing
	@commit=$$(git rev-parse HEAD 2>/dev/null | cut -c1-7); first=$$((0x$${commit:-0} * 100)); \
	$(BIN)/edgora sim --jobs 1 --seeds $$first..$$((first + 9)) --members $$first..$$((first + 1)) --scenarios $$first..$$((first + 19)) \
	  || { [ $$? = 1 ] && echo "FINDING in a fresh schedule. It may be older than this commit: repeat it with the command above."; }

gas: $(VENV)/.dev node_modules/.ready ## gas per function, measured on anvil
	$(BIN)/edgora gas

clean: ## everything that make made
	rm -rf $(VENV) node_modules dist run
