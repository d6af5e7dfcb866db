# The stages of .ci/run and of the weekly workflow, with the tools that they install. The Makefile includes this file.

TIERS = test test-compiled test-slow test-realtime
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

.PHONY: packages setup tools keep-compiled test-unprivileged test-compiled test-oldest test-slow test-computing test-services \
	test-realtime realtime-platforms realtime-ray realtime-apart test-live test-containers test-ray test-browser test-full \
	test-kubernetes left-out engine images quick mutants mutants-ledger mutants-market mutants-contracts invariants slither \
	sim-long sim-fresh

$(VENV)/.references: $(VENV)/.dev
	$(TORCH)
	@# By their names: to install edgora again would take it away for a moment from what runs beside this.
	$(INSTALL) stable-baselines3 sb3-contrib sentence-transformers ipython==9.19.1 ziglang
	@# OpenCV 5 no longer has the detector of faces that the manual uses.
	$(INSTALL) onnx-ir onnxscript skl2onnx opencv-python-headless==4.14.0.94
	@# Apart, for one test: beside a torch for the CPU, the index's torchvision would keep transformers from importing.
	$(INSTALL) --no-deps --target $(VENV)/timm timm==1.1.0 torchvision==0.29.2
	@touch $@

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

test-unprivileged: $(VENV)/.collected redis ## `make test` without root
	@# That user cannot keep what Python compiles.
	@$(BIN)/python -m compileall -q */edgora >/dev/null
	.ci/unprivileged $(MAKE) test

test-compiled: $(VENV)/.kernels ## the quick tests of the solvers again, compiled by numba
	$(PYTEST) $(QUICK) tests/unit/allocator/mta

test-oldest: | $(BIN)/uv ## the demo, with the oldest versions of the libraries that we allow
	.ci/oldest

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

quick: $(VENV)/.references node_modules/.ready ## every table and figure of the papers, and their notebooks, with few seeds
	@# Two papers at a time, the longest first. torch is slower for networks this small.
	printf '%s\n' $(PAPERS) | xargs -P 2 -I PAPER $(BIN)/edgora reproduce PAPER --quick --library numpy --out run/quick
	$(BIN)/python docs/notebooks.py run/quick/notebooks

mutants: mutants-ledger mutants-market mutants-contracts ## planted bugs: each must be caught

mutants-ledger: $(VENV)/.dev
	$(BIN)/python tests/sim/mutants.py

mutants-market: $(VENV)/.dev
	$(BIN)/python tests/unit/market/mutants.py

mutants-contracts: $(VENV)/.dev node_modules/.ready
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
