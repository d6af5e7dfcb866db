# One command each: demo, test, check, bench. The virtual environment and every tool are made on first use;
# a target installs what it needs and no more. uv installs, in a tenth of pip's time.

PY      ?= python3.14
VENV    := .venv
BIN     := $(VENV)/bin
DEMO_ARGS ?=
OUT     ?= run/evaluation
PAPERS  ?= privacy tcr baas dpe mta
# Containers often forbid Python to keep what it compiles. Here dozens of processes start, and each would compile all again.
export PYTHONDONTWRITEBYTECODE =

BASE_PY = '$(or $(PYTHON),$(shell sh deploy/find_python.sh '$(PY)'))'
GET_UV  = install --quiet --disable-pip-version-check --no-compile --constraint constraints.txt uv
INSTALL = $(BIN)/uv pip install --quiet --python $(BIN)/python --constraint constraints.txt
# torch comes before the extra that needs it: a resolver that may choose takes the newest build with gigabytes of CUDA.
TORCH   = sh deploy/images/install_torch.sh $(BIN)/python constraints.txt

# A library's threads that spin while they wait would take the cores of the other tests.
PYTEST  = OMP_NUM_THREADS=1 $(BIN)/pytest -q $(if $(TEST_REPORTS),$(REPORTED))
COLLECT = $(BIN)/pytest -q --collect-only
# .ci/run gives TEST_REPORTS, a path without its suffix. No stage shall wait while an earlier one's files are deleted.
REPORTED = --events='$(TEST_REPORTS).jsonl' --junitxml='$(TEST_REPORTS).xml' --strict-skips --may-skip=pyrevm -o tmp_path_retention_count=20
# A run that replaces a crashed worker never ends.
WORKERS = --max-worker-restart 0 --dist loadfile --no-loadscope-reorder --ignore tests/browser -n
TIERS   = test test-older test-compiled test-slow test-realtime
# `make test-full` empties this.
IN_CI   = and not needs
QUICK   = -m 'not realtime and not slow $(IN_CI)'
HALF_OF_TESTS = $(addprefix tests/unit/,allocator client market ledger)
# These only compute, and nothing in them is timed. So they can do with what other tests leave of the processors.
COMPUTING = tests/sim tests/released $(addprefix tests/unit/,ledger market lab/policy_sim compute/test_portable.py client/models/test_exports.py) \
	$(addprefix tests/unit/allocator/,baas dpe learn privacy tcr)
# Only Linux runs the tests under Wine.
WINDOWS = $(if $(wildcard /proc/self),run/windows/ready)
HARDHAT = run/hardhat/node_modules/hardhat/dist/src/cli.js
BROWSER_PACKAGES ?= chromium-headless-shell fonts-liberation
PACKAGES = $(BROWSER_PACKAGES) redis-server curl iproute2 python3-venv nginx-light caddy qemu-user
# numba does not notice a change in another file than a function's own, so this covers the folders that use it.
SOLVERS = solvers-$$(git ls-files -z constraints.txt $(addprefix allocator/edgora/allocator/,compiled.py mta dpe) | xargs -0 cat | cksum | cut -d' ' -f1)

# The linters see all folders of the package as one.
GRAPH = PYTHONPATH=$(VENV)/layers $(BIN)/python docs/package_graph.py

# npm and uv install side by side.
ifeq ($(MAKECMDGOALS),test)
  MAKEFLAGS += -j2
endif

# What is lacking is said in one line, before anything is installed. Without the semicolons, make before 4.3 uses no shell.
goal = $(filter $(1),$(MAKECMDGOALS))
need = $(if $(shell command -v $(1);),,$(error `make $(MAKECMDGOALS)` needs $(1), which is not installed: $(2)))
ifneq ($(call goal,test test-% setup tools check left-out pictures artifacts quick bench benchmarks evaluation mutants mutants-contracts invariants slither gas),)
  ifneq ($(MAKECMDGOALS),test-python)
    $(foreach tool,node npm,$(call need,$(tool),brew install node; or see https://nodejs.org))
    $(if $(filter v1%,$(shell node --version;))$(filter $(foreach old,20 21 22 23 24 25,v$(old).%),$(shell node --version;)),\
      $(error `make $(MAKECMDGOALS)` needs Node 26 or later: see https://nodejs.org))
  endif
endif
ifneq ($(call goal,up),)
  $(if $(EDGORA_ANVIL)$(shell command -v anvil;)$(wildcard $(VENV)/.vision),,$(call need,npm,apt install npm; it fetches the chain))
endif
$(if $(call goal,release evaluation $(if $(START_ENGINE),,images)),$(call need,docker,see https://docs.docker.com/engine/install))
$(if $(call goal,test-full),$(call need,micromamba,see https://mamba.readthedocs.io))
ifeq ($(wildcard $(BIN)/uv),)
  ifneq ($(filter-out help clean packages images invariants,$(MAKECMDGOALS)),)
    PYTHON := $(shell sh deploy/find_python.sh '$(PY)')
    $(if $(filter /%,$(firstword $(PYTHON))),,$(error $(PYTHON)))
  endif
endif

.PHONY: help redis test-oldest test-integration test-python test-states demo up benchmarks vision chat pictures test test-slow test-realtime test-browser test-kubernetes test-full realtime-platforms realtime-apart realtime-ray left-out check layers editors package-graph house \
	packages engine setup tools keep-compiled test-unprivileged test-older test-computing test-services test-live test-containers test-ray \
	compile-units compile-tests compile-runtime test-compiled quick images release bench evaluation mutants mutants-ledger mutants-market mutants-contracts invariants slither sim-long sim-fresh gas artifacts docs clean

help: ## this list
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /\1\t/' | expand -t 19

# The machine's own pip, if it has one, saves the seconds that installing another takes.
$(BIN)/uv:
	$(BASE_PY) -m venv --clear --without-pip $(VENV)
	@$(BASE_PY) -m pip --python $(BIN)/python $(GET_UV) 2>/dev/null || { $(BASE_PY) -m venv $(VENV) && $(BIN)/python -m pip $(GET_UV); }

$(VENV)/.lab: pyproject.toml constraints.txt | $(BIN)/uv
	$(INSTALL) -e '.[lab]'
	@touch $@

$(VENV)/.dev: pyproject.toml constraints.txt | $(BIN)/uv
	$(INSTALL) -e '.[dev,learn]'
	@touch $@ $(VENV)/.lab $(VENV)/.gas

# Processes of pytest that begin at the same time would each compile all of this, or wait for the one that does.
$(VENV)/.collected: $(VENV)/.dev | node_modules/.ready
	@MAKEFLAGS= $(MAKE) --no-print-directory -j3 VENV=$(VENV) compile-units compile-tests compile-runtime
	@touch $@

$(VENV)/.kernels: $(VENV)/.dev
	$(BIN)/python -c 'from edgora.allocator import registry; [registry.policy("mta", n) for n in ("priced", "exact", "qlearning")]'
	@touch $@

compile-units:
	@$(COLLECT) $(QUICK) $(HALF_OF_TESTS) >/dev/null

compile-tests:
	@$(COLLECT) $(QUICK) $(addprefix --ignore=,$(HALF_OF_TESTS)) >/dev/null

compile-runtime:
	$(BIN)/edgora runtime install python

$(VENV)/.references: $(VENV)/.dev
	$(TORCH)
	@# By their names: to install edgora again would take it away for a moment from what runs beside this.
	$(INSTALL) stable-baselines3 sb3-contrib sentence-transformers ipython==9.19.1 ziglang
	@# OpenCV 5 no longer has the detector of faces that the manual uses.
	$(INSTALL) onnx-ir onnxscript skl2onnx opencv-python-headless==4.14.0.94
	@# Apart, for one test: beside a torch for the CPU, the index's torchvision would keep transformers from importing.
	$(INSTALL) --no-deps --target $(VENV)/timm timm==1.1.0 torchvision==0.28.0
	@touch $@

node_modules/.ready: package.json package-lock.json
	npm ci --silent --no-fund --no-audit --ignore-scripts
	@touch $@

demo: $(VENV)/.lab ## four nodes, a fleet, a dozen real tasks, in one process; under a minute
	$(BIN)/edgora demo $(DEMO_ARGS)

up: $(VENV)/.vision ## a platform on this machine, until Ctrl-C; it keeps its ledgers in run
	$(BIN)/edgora up $(DEMO_ARGS)

redis:
	@command -v redis-server >/dev/null || { [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null \
	  && { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq redis-server >/dev/null; }; } \
	  || echo "redis-server is not installed: the tests that need it will be skipped" >&2

packages: ## Debian's packages that CI's tests need; does nothing without root
	@[ "$$(id -u)" != 0 ] || ! command -v apt-get >/dev/null || dpkg -s $(PACKAGES) >/dev/null 2>&1 \
	  || { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $(PACKAGES); }

setup: ## what `make test` needs, with the bytecode that `keep-compiled` has kept
	$(MAKE) -j2 $(VENV)/.dev node_modules/.ready
	.ci/compiled restore libraries $(VENV)
	$(MAKE) $(VENV)/.collected

tools: $(VENV)/.generator $(VENV)/.references $(VENV)/.ray ## what the other tests need: torch, Ray, chains, runtimes, compiled solvers
	.ci/compiled restore libraries $(VENV)
	.ci/compiled restore $(SOLVERS) allocator
	$(MAKE) $(VENV)/.tools keep-compiled

keep-compiled: ## keep the libraries' bytecode and the solvers' machine code for other checkouts
	.ci/compiled save libraries $(VENV)
	.ci/compiled save $(SOLVERS) allocator

test: $(VENV)/.collected node_modules/.ready redis ## the units, and platforms in virtual time, without what is marked slow
	@# Compiling the solvers takes far longer than these tests use them.
	@NUMBA_DISABLE_JIT=1 $(PYTEST) $(WORKERS) 3 $(QUICK) --may-skip=numba

test-unprivileged: $(VENV)/.collected redis ## `make test` without root
	@# That user cannot keep what Python compiles.
	@$(BIN)/python -m compileall -q */edgora >/dev/null
	.ci/unprivileged $(MAKE) test

test-compiled: $(VENV)/.kernels ## the quick tests of the solvers again, compiled by numba
	$(PYTEST) $(QUICK) tests/unit/allocator/mta

test-integration: $(VENV)/.kernels node_modules/.ready redis ## tasks across real processes of nodes, chain, Redis, allocator and gateway, with a lie and failures
	@redis-server --version 2>/dev/null | grep -qvE ' v=([1-5]\.|6\.[01]\.)' \
	  || { echo "these tests need Redis 6.2 or later: apt install redis-server, brew install redis, or on Ubuntu 22.04 see https://redis.io/downloads" >&2; exit 1; }
	@$(BIN)/edgora runtime install python >/dev/null
	@$(PYTEST) -vv --no-header $(addprefix tests/e2e/test_,journeys.py trust_live.py gateway_kills.py)

test-oldest: | $(BIN)/uv ## the demo, with the oldest versions of the libraries that we allow
	.ci/oldest

test-older: node_modules/.ready ## the demo, the quick part of test-python, and the contract's states, on the images' Python 3.11
	.ci/older

test-python: $(VENV)/.dev ## the tests of what depends on the version of Python: functions, signatures and host calls
	$(PYTEST) $(WORKERS) 2 tests/unit/crypto tests/unit/client/functions tests/unit/compute/wasi_runtime/test_files.py \
	  --ignore tests/unit/client/functions/test_science.py -k 'not estimator and not any_table and not any_array' $(TESTS)

test-states: $(VENV)/.dev node_modules/.ready ## the contract's states on pyrevm, which needs Python 3.12 or earlier
	$(PYTEST) $(WORKERS) 2 -m 'not realtime $(IN_CI)' $$(grep -rl --include='test_*.py' chain.evm_world tests)

$(VENV)/.generator: $(VENV)/.dev
	@# Apart, because it needs an older typer and httpx than we use. tests/support/checks/openapi_checks.py runs it.
	grep -vE '^(typer|httpx)==' constraints.txt | $(BIN)/uv pip install --quiet --python $(BIN)/python --constraint - \
	  --target $(VENV)/generator openapi-python-client==0.29.1 ruamel-yaml==0.19.1
	@touch $@

$(VENV)/.tools: $(VENV)/.generator $(VENV)/.references $(VENV)/.ray $(VENV)/.collected $(VENV)/.kernels $(HARDHAT)
	$(BIN)/python -c 'from edgora.adapters.chain.ganache_chain import ensure_ganache; ensure_ganache(print)'
	$(BIN)/edgora runtime install onnx
	-$(BIN)/edgora runtime install science
	@touch $@

test-slow: $(VENV)/.tools ## the rest of those two tiers; installs torch, Ray, Hardhat and ganache, and downloads models
	$(PYTEST) $(WORKERS) 3 -m 'not realtime and slow $(IN_CI)' $(TESTS)

test-computing: ## of those, the simulations, solvers and conversions
	$(MAKE) test-slow TESTS='$(COMPUTING) -n 2'

test-services: ## and the others
	$(MAKE) test-slow TESTS='$(addprefix --ignore=,$(COMPUTING))'

test-realtime: $(VENV)/.tools ## platforms in real time: processes, Chromium, containers. Run nothing beside it
	@# Three tests at a time keep two cores busy. More would take longer, because platforms that wait still compute.
	@# The last tests in containers mostly wait, so Ray runs beside them.
	$(MAKE) -j2 -k -O realtime-platforms realtime-apart realtime-ray

realtime-platforms: test-live
realtime-ray: test-ray

# One after the other: Chromium drops requests whenever a container comes or goes.
realtime-apart:
	$(MAKE) -j1 -k test-browser test-containers

test-live: $(VENV)/.tools ## of those, the platforms in threads and processes
	$(PYTEST) $(WORKERS) 2 -m 'realtime and not docker and not ray $(IN_CI)'

test-containers: $(VENV)/.dev node_modules/.ready engine ## of those, the platforms in containers
	$(PYTEST) -m 'docker $(IN_CI)' $$(grep -rl --include='test_*.py' mark.docker tests | LC_ALL=C sort)

test-ray: $(VENV)/.ray ## of those, the ones that start Ray
	$(PYTEST) -m 'ray $(IN_CI)' $$(grep -rl --include='test_*.py' mark.ray tests)

test-browser: $(VENV)/.references node_modules/.ready ## of those, only the board in Chromium
	@command -v chromium-headless-shell >/dev/null || command -v chromium >/dev/null || { [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null \
	  && { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq chromium-headless-shell >/dev/null; }; } \
	  || { echo "chromium is not installed: the board cannot be tested" >&2; exit 1; }
	$(PYTEST) -m 'browser $(IN_CI)' --timeout 900 tests/browser

test-full: $(VENV)/.tools run/kubernetes/bin/kube-apiserver ## all tiers with what CI leaves out, all seeds, and new examples: hours
	TEST_SIZE=full PYTEST_ADDOPTS=--hypothesis-profile=random $(MAKE) -j1 -k $(WINDOWS) $(TIERS) IN_CI=

test-kubernetes: $(VENV)/.dev ## docs/clusters.md in new namespaces of kubectl's context CONTEXT; a file in VALUES may name the images
	@[ -n '$(CONTEXT)' ] || { echo 'name a cluster of `kubectl config get-contexts`: make test-kubernetes CONTEXT=NAME' >&2; exit 1; }
	TEST_KUBE_CONTEXT='$(CONTEXT)' TEST_HELM_VALUES='$(abspath $(VALUES))' $(PYTEST) -vv --durations 0 tests/helm/test_real_cluster.py

left-out: $(VENV)/.dev node_modules/.ready ## the tests that CI leaves out, and what each needs
	@$(COLLECT) -qq -m needs $$(grep -rl --include='test_*.py' mark.needs tests) | grep ' needs '
	@echo 'These try fewer seeds or cases than `make test-full` does:' $$(grep -rl --include='test_*.py' '^from support.plugins.sizes import' tests)

$(VENV)/.vision: $(VENV)/.lab
	if [ $$(uname) = Linux ]; then native=,native; fi; $(INSTALL) -e ".[models$$native]"
	@touch $@

vision: $(VENV)/.vision ## "What is this?" on the page: servers run ResNet-50, DETR and MiniLM; downloads 360 MB once
	$(BIN)/edgora demo --serve --scenario vision $(DEMO_ARGS)

$(VENV)/.chat: $(VENV)/.lab
	$(TORCH)
	$(INSTALL) -e '.[chat]' openai
	@touch $@

chat: $(VENV)/.chat ## chat and speech, on the page and by OpenAI's routes: SmolLM2 and Whisper; downloads 1 GB of models once
	$(BIN)/edgora demo --serve --scenario chat $(DEMO_ARGS)

pictures: $(VENV)/.dev node_modules/.ready ## the screenshots of the README and the manual, from today's page
	PYTHONPATH=tests $(BIN)/python -m browser.pictures docs/images/board

$(HARDHAT):
	rm -rf run/hardhat
	npm install --prefix run/hardhat --no-package-lock --silent --no-fund --no-audit --ignore-scripts hardhat@3.18.0

run/kubernetes/bin/kube-apiserver:
	@command -v micromamba >/dev/null || { echo "micromamba is not installed: see https://mamba.readthedocs.io" >&2; exit 1; }
	micromamba create --yes --quiet --prefix $(CURDIR)/run/kubernetes --override-channels --channel conda-forge \
	  kubernetes-server=1.34 kubernetes-helm=4 etcd

run/windows/ready: tests/windows/wine.py $(VENV)/.dev
	@command -v wine >/dev/null || { [ "$$(id -u)" = 0 ] && apt-get update -qq \
	  && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends wine wine64 binutils >/dev/null; } \
	  || { echo "Wine is not installed: apt install wine wine64 binutils" >&2; exit 1; }
	$(BIN)/python tests/windows/wine.py
	@touch $@

$(VENV)/.ray: $(VENV)/.dev
	@# Edgora itself stays as it is: other tests may use it meanwhile.
	$(INSTALL) 'ray[client]'
	@touch $@

engine:
	@[ -z '$(START_ENGINE)' ] || docker info >/dev/null 2>&1 || '$(START_ENGINE)'

images: engine ## the platform's container images; needs a running engine
	@# One after the other: an engine without BuildKit would make the shared layers twice at a time.
	for service in genesis gateway-image chain allocator fleet science chat-models; do docker compose build $$service || exit 1; done

check: $(VENV)/.dev node_modules/.ready layers editors ## lint, types, layers, editors' imports, committed artifacts
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/python -m edgora.contracts.build --check
	$(BIN)/python -m edgora.compute.kernels check
	node clients/tools/vendor.mjs --check
	node_modules/.bin/tsc -p clients/tsconfig.json
	$(BIN)/python -m edgora.allocator.reproduce.page --check
	$(GRAPH) --check

layers: $(VENV)/.dev
	@rm -rf $(VENV)/layers && mkdir -p $(VENV)/layers/edgora
	@for folder in contracts services allocator clients deploy lab cli; do \
	  find $(CURDIR)/$$folder/edgora/* -maxdepth 0 ! -name __pycache__ ! -name '*.pyi' -exec ln -s {} $(VENV)/layers/edgora/ \; ; done
	PYTHONPATH=$(VENV)/layers $(BIN)/lint-imports --no-cache import_rules.toml

editors: $(VENV)/.dev
	$(INSTALL) jedi==0.20.2
	$(BIN)/python tests/support/checks/editors.py

house: package-graph

package-graph: layers ## the picture of docs/contributing.md, drawn from the imports
	$(GRAPH)

artifacts: $(VENV)/.dev node_modules/.ready ## rebuild contract artifacts, kernels and the guest's bytecode
	$(BIN)/python -m edgora.contracts.build
	$(BIN)/python -m edgora.compute.kernels build
	$(BIN)/edgora runtime install python
	$(BIN)/python deploy/guest_bytecode.py
	node clients/tools/vendor.mjs

$(VENV)/.docs: pyproject.toml constraints.txt | $(VENV)/.lab
	$(INSTALL) -e '.[docs]'
	@touch $@

docs: $(VENV)/.docs ## the manual as a site with search, in run/manual/site
	$(BIN)/python docs/reference.py
	$(BIN)/python docs/size.py
	$(BIN)/python docs/site.py

release: $(VENV)/.dev ## wheel, source archive, bill of materials, manual, chart and images of the last commit, in dist
	rm -rf dist
	$(BIN)/python deploy/release.py

quick: $(VENV)/.references node_modules/.ready ## every table and figure of the papers, and their notebooks, with few seeds
	@# Two papers at a time, the longest first. torch is slower for networks this small.
	printf '%s\n' $(PAPERS) | xargs -P 2 -I PAPER $(BIN)/edgora reproduce PAPER --quick --library numpy --out run/quick
	$(BIN)/python docs/notebooks.py run/quick/notebooks

bench: $(VENV)/.dev node_modules/.ready ## what trust costs: end to end beside the direct call
	$(BIN)/edgora bench spine

evaluation: $(VENV)/.lab $(VENV)/.gas node_modules/.ready engine ## a paper's figures of a platform under Compose, in OUT; about ten minutes
	@PATH='$(CURDIR)/$(BIN)':$$PATH sh deploy/evaluation.sh '$(OUT)'

benchmarks: $(VENV)/.tools engine ## measure all of docs/benchmarks.md and write its tables; needs etcd, Docker, and an hour of an idle machine
	$(BIN)/python docs/benchmarks.py

mutants: mutants-ledger mutants-market mutants-contracts ## planted bugs: each must be caught

mutants-ledger: $(VENV)/.dev
	$(BIN)/python tests/sim/mutants.py

mutants-market: $(VENV)/.dev
	$(BIN)/python tests/unit/market/mutants.py

mutants-contracts: $(VENV)/.dev node_modules/.ready # it needs pyrevm, so make the environment with PY=python3.11
	$(BIN)/python tests/chain/mutants.py

invariants: node_modules/.ready ## what the contract must never do, on random calls, by forge
	cd contracts && FOUNDRY_PROFILE=invariants ../node_modules/@foundry-rs/forge-*/bin/forge test --offline

slither: $(VENV)/.dev node_modules/.ready ## static analysis of the contract; what it may say is in contracts/slither.config.json and slither.db.json
	cd contracts && PATH="$$(echo $(CURDIR)/node_modules/@foundry-rs/forge-*/bin):$$PATH" \
	  $(CURDIR)/$(BIN)/uv tool run --python $(CURDIR)/$(BIN)/python --from slither-analyzer==0.11.6 slither .

sim-long: $(VENV)/.dev ## 1,000 seeded fault schedules of the ledger
	$(BIN)/edgora sim --seeds 0..999 --json

sim-fresh: $(VENV)/.dev ## a few fault schedules whose seeds follow from the commit; a finding is reported, and fails nothing
	@commit=$$(git rev-parse HEAD 2>/dev/null | cut -c1-7); first=$$((0x$${commit:-0} * 100)); \
	$(BIN)/edgora sim --jobs 1 --seeds $$first..$$((first + 2)) --members $$first..$$first --rollbacks $$first..$$((first + 3)) --scenarios $$first..$$((first + 4)) \
	  || { [ $$? = 1 ] && echo "FINDING in a fresh schedule. It may be older than this commit: repeat it with the command above."; }

$(VENV)/.gas: pyproject.toml constraints.txt | $(BIN)/uv
	$(INSTALL) -e '.[chain]' py-solc-x psutil
	@touch $@

gas: $(VENV)/.gas node_modules/.ready ## gas per function, measured on anvil; compiles what has changed
	$(BIN)/edgora gas

clean: ## everything that make made
	rm -rf $(VENV) node_modules dist run
