# One command each: demo, test, check, bench. The virtual environment and every tool are made on first use;
# a target installs what it needs and no more. uv installs, in a tenth of pip's time.
# CI's targets and the long searches for bugs are in .ci/targets.mk.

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
REPORTED = --events='$(TEST_REPORTS).jsonl' --junitxml='$(TEST_REPORTS).xml' --strict-skips -o tmp_path_retention_count=20
# A run that replaces a crashed worker never ends.
WORKERS = --max-worker-restart 0 --dist loadfile --no-loadscope-reorder --ignore tests/browser -n
# `make test-full` empties this.
IN_CI   = and not needs
QUICK   = -m 'not realtime and not slow $(IN_CI)'
HALF_OF_TESTS = $(addprefix tests/unit/,allocator client market ledger)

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
  $(foreach tool,node npm,$(call need,$(tool),brew install node; or see https://nodejs.org))
  $(if $(filter v1%,$(shell node --version;))$(filter $(foreach old,20 21 22 23 24 25,v$(old).%),$(shell node --version;)),\
    $(error `make $(MAKECMDGOALS)` needs Node 26 or later: see https://nodejs.org))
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

.PHONY: help demo up vision chat redis test test-integration compile-units compile-tests compile-runtime check layers editors \
	package-graph pictures artifacts docs release bench benchmarks evaluation gas clean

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

test: $(VENV)/.collected node_modules/.ready redis ## the units, and platforms in virtual time, without what is marked slow
	@# Compiling the solvers takes far longer than these tests use them.
	@NUMBA_DISABLE_JIT=1 $(PYTEST) $(WORKERS) 3 $(QUICK) --may-skip=numba

test-integration: $(VENV)/.kernels node_modules/.ready redis ## tasks across real processes of nodes, chain, Redis, allocator and gateway, with a lie and failures
	@redis-server --version 2>/dev/null | grep -qvE ' v=([1-5]\.|6\.[01]\.)' \
	  || { echo "these tests need Redis 6.2 or later: apt install redis-server, brew install redis, or on Ubuntu 22.04 see https://redis.io/downloads" >&2; exit 1; }
	@$(BIN)/edgora runtime install python >/dev/null
	@$(PYTEST) -vv --no-header $(addprefix tests/e2e/test_,journeys.py trust_live.py gateway_kills.py)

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
	$(INSTALL) jedi==0.20.3
	$(BIN)/python tests/support/checks/editors.py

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

bench: $(VENV)/.dev node_modules/.ready ## what trust costs: end to end beside the direct call
	$(BIN)/edgora bench spine

evaluation: $(VENV)/.lab $(VENV)/.gas node_modules/.ready engine ## a paper's figures of a platform under Compose, in OUT; about ten minutes
	@PATH='$(CURDIR)/$(BIN)':$$PATH sh deploy/evaluation.sh '$(OUT)'

benchmarks: $(VENV)/.tools engine ## measure all of docs/benchmarks.md and write its tables; needs etcd, Docker, and an hour of an idle machine
	$(BIN)/python docs/benchmarks.py

$(VENV)/.gas: pyproject.toml constraints.txt | $(BIN)/uv
	$(INSTALL) -e '.[chain]' py-solc-x psutil
	@touch $@

gas: $(VENV)/.gas node_modules/.ready ## gas per function, measured on anvil; compiles what has changed
	$(BIN)/edgora gas

clean: ## everything that make made
	rm -rf $(VENV) node_modules dist run

include .ci/targets.mk
