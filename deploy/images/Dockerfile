# Four images: node (API and consensus processes), gateway (node with numpy and onnx, for a user's own models), fleet (UEs),
# allocator (with solvers and torch).
# A fifth, native, is built only on request: a node with onnxruntime, for models that its operator installs. So is science,
# which serves that environment as uid 10002, and chat, which is native with the allocator's torch, to convert models for chat and speech.
# The image chain is Foundry's anvil under our keeper, which needs Python.
# Classic instructions only, so that an engine without BuildKit builds them too. What changes seldom comes first: other
# people's packages are a layer of their own, made from nothing but their pins; ours is one small wheel on top.
# All else runs as uid 10001, and nothing needs a writable root.

# First, because an engine without BuildKit builds every stage above the one that it is asked for, and this beside `node`.
# So it must share no layer with `base`: both builds would make that layer, and if the later images took the chain's
# copy, each would build everything again.
FROM python:3.14-slim-trixie AS keeper
COPY deploy/images/copy_imported.py services /src/
RUN python /src/copy_imported.py /for/chain edgora.adapters.kept_chain.keeper

FROM ghcr.io/foundry-rs/foundry:v1.7.1 AS foundry

# Foundry's user and home, to which the volumes of earlier releases belong.
FROM python:3.14-slim-trixie AS chain
COPY --from=foundry /usr/local/bin/anvil /usr/local/bin/cast /usr/local/bin/
RUN install -d -o 1000 -g 1000 /home/foundry
COPY --from=keeper /for/chain /src
ENV PYTHONUNBUFFERED=1 HOME=/tmp PYTHONPATH=/src
USER 1000:1000
ENTRYPOINT ["python", "-m", "edgora.adapters.kept_chain.keeper", "/home/foundry/anvil.json", "anvil"]

FROM python:3.14-slim-trixie AS base
RUN groupadd --gid 10001 edgora \
 && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin edgora
ENV PYTHONUNBUFFERED=1 HOME=/tmp

# EXTRAS: further extras of pyproject.toml, such as trace; none by default.
FROM base AS lists
WORKDIR /src
COPY pyproject.toml constraints.txt deploy/images/requirements.py deploy/images/install*.sh ./
ARG EXTRAS=""
RUN python requirements.py $EXTRAS

FROM base AS node-packages
COPY --from=lists /src/constraints.txt /src/install.sh /src/node.txt /lists/
RUN sh /lists/install.sh node

# No image keeps this stage. So the hundreds of packages of Debian's npm are only unpacked, not installed.
FROM node-packages AS npm
RUN apt-get update -qq && mkdir -p /tmp/debs/partial \
 && apt-get install -y -qq --no-install-recommends --download-only -o Dir::Cache::archives=/tmp/debs npm >/dev/null \
 && for deb in /tmp/debs/*.deb; do dpkg-deb --fsys-tarfile $deb | tar -x -C / --keep-directory-symlink --exclude=./usr/share/doc; done \
 && rm -rf /tmp/debs /var/lib/apt/lists/*

# Each slow step below gets only the modules that it runs, so an edit of any other does not repeat it.
FROM node-packages AS builders
COPY deploy/images/copy_imported.py services contracts /src/
RUN copy="python /src/copy_imported.py" runtimes=edgora/compute/runtimes \
 && $copy /for/runtimes edgora.compute.runtimes.installed.installer edgora.outbound.npm \
 && $copy /for/science edgora.compute.runtimes.environments.folder \
 && $copy /for/contracts edgora.contracts.build \
 && cd /src \
 && cp --parents $runtimes/installed/python/*.* /for/runtimes \
 && cp --parents $runtimes/installed/python/*.* $runtimes/children/*.py /for/science \
 && cp --parents $runtimes/environments/guest/*.py $runtimes/environments/*.lock /for/science \
 && cp --parents edgora/contracts/artifacts/* /for/contracts \
 && cp --recursive src bench tools /for/contracts

# The runtime `python`, compiled, so that a node starts with it. A node builds `onnx` at its first use, from the package
# that is kept here, so neither needs a network. Every build gives the same bytes.
FROM npm AS runtimes
COPY --from=builders /for/runtimes /src
RUN EDGORA_RUNTIMES_DIR=/opt/runtimes PYTHONPATH=/src PIP_NO_CACHE_DIR=1 python -c \
    "from edgora.compute.runtimes.installed.installer import *; install('python'); keep_packages('onnx')" \
 && chmod -R a+rX,a-w /opt/runtimes

# Compiles the Solidity that has changed since its artifacts were written. Of npm's tools, it takes only solc.
FROM npm AS contracts
WORKDIR /src
COPY --from=lists /src/solc.txt /lists/
COPY package.json package-lock.json ./
RUN sh /lists/install.sh solc \
 && npm pkg set --json dependencies.solc="$(npm pkg get devDependencies.solc)" \
 && npm pkg delete devDependencies \
 && npm install --no-fund --no-audit --ignore-scripts --loglevel=error
COPY --from=builders /for/contracts contracts
RUN PYTHONPATH=contracts python -m edgora.contracts.build --stale

FROM base AS wheel
COPY --from=lists /src/constraints.txt /src/build.txt /lists/
RUN pip install --quiet --no-cache-dir -c /lists/constraints.txt -r /lists/build.txt
WORKDIR /src
COPY . .
COPY --from=contracts /src/contracts/edgora/contracts/artifacts contracts/edgora/contracts/artifacts
# Installed and compiled once, for all images. They have the scenario `compose` as it was shipped (see .dockerignore), without faults.
RUN sed -e 's/^name = "faults"/name = "compose"/' -e 's/^allowed = true.*/allowed = false/' deploy/scenarios/faults.toml > deploy/scenarios/compose.toml \
 && pip install --quiet --no-cache-dir --no-deps --no-build-isolation --no-warn-script-location --root /installed . \
 && install -D -m 755 deploy/images/healthy.py /installed/dist/healthy

# A volume takes owner and mode from the folder it is first mounted over: these are why uid 10001 can write to its own.
FROM node-packages AS folders
RUN install -d -o edgora -g edgora /genesis /nodes /models \
 && install -d -o edgora -g edgora -m 700 /node /deployer /backup /gateway /nodes/deployer $(seq -f /nodes/node%g 0 63) \
 && install -d -o 10002 -g edgora -m 750 /environments

FROM folders AS node-base
COPY --from=runtimes /opt/runtimes /opt/runtimes
ENV EDGORA_RUNTIMES_DIR=/opt/runtimes EDGORA_INSTALL_ON_REQUEST=true

# Above `node`, so that an engine without BuildKit has it before it builds the other images side by side.
FROM node-base AS gateway-packages
COPY --from=lists /src/gateway.txt /lists/
RUN HOME=/root sh /lists/install.sh gateway

FROM node-base AS node
COPY --from=wheel /installed /
ENV EDGORA_IMAGE=node
USER 10001:10001
ENTRYPOINT ["edgora"]

FROM gateway-packages AS gateway
COPY --from=wheel /installed /
ENV EDGORA_IMAGE=gateway
USER 10001:10001
ENTRYPOINT ["edgora"]

FROM base AS fleet
COPY --from=lists /src/constraints.txt /src/install.sh /src/fleet.txt /lists/
RUN sh /lists/install.sh fleet
COPY --from=wheel /installed /
ENV EDGORA_IMAGE=fleet
USER 10001:10001
ENTRYPOINT ["edgora"]

# Other packages follow by pip: uv would compile all of torch with them.
FROM folders AS torch
COPY --from=lists /src/solve.txt /src/install_torch.sh /lists/
RUN sh /lists/install.sh solve
# One step of training compiles the part of torch that jobs import.
ARG EDGORA_TORCH_INDEX
RUN HOME=/root PIP_NO_CACHE_DIR=1 sh /lists/install_torch.sh python /lists/constraints.txt \
 && HOME=/root python -c "import torch; w = torch.ones(1, requires_grad=True); w.sum().backward(); torch.optim.Adam([w]).step()" \
 && rm -rf /tmp/*

FROM torch AS allocator
RUN mkdir -p /jobs && chown edgora:edgora /jobs && chmod 700 /jobs
COPY --from=wheel /installed /
ENV EDGORA_IMAGE=allocator
USER 10001:10001
ENTRYPOINT ["edgora"]

# The images that are built only on request come last.
FROM node-base AS native-packages
COPY --from=lists /src/native.txt /lists/
RUN HOME=/root sh /lists/install.sh native
ENV ORT_DISABLE_TELEMETRY=1

FROM native-packages AS native
COPY --from=wheel /installed /
ENV EDGORA_IMAGE=native
USER 10001:10001
ENTRYPOINT ["edgora"]

FROM node-packages AS science-packages
COPY --from=builders /for/science /src
RUN HOME=/root EDGORA_RUNTIMES_DIR=/opt/runtimes PYTHONPATH=/src PIP_NO_CACHE_DIR=1 python -c \
    "from edgora.compute.runtimes.environments import folder; folder.EnvironmentFolder().install(folder.read_lock('science'))" \
 && chmod -R a+rX,a-w /opt/runtimes \
 && install -d -o 10002 -g edgora -m 750 /environments
ENV EDGORA_RUNTIMES_DIR=/opt/runtimes

FROM science-packages AS science
COPY --from=wheel /installed /
ENV EDGORA_IMAGE=science
USER 10002:10001
ENTRYPOINT ["edgora"]

FROM torch AS chat
COPY --from=lists /src/native.txt /src/chat.txt /lists/
COPY --from=runtimes /opt/runtimes /opt/runtimes
ENV ORT_DISABLE_TELEMETRY=1 EDGORA_RUNTIMES_DIR=/opt/runtimes EDGORA_INSTALL_ON_REQUEST=true
RUN HOME=/root pip install --quiet --no-cache-dir --constraint /lists/constraints.txt --requirement /lists/native.txt \
 && HOME=/root pip install --quiet --no-cache-dir --no-compile --constraint /lists/constraints.txt --requirement /lists/chat.txt
# This compiles the part of torch and transformers that each conversion imports.
RUN HOME=/root python -c "import onnxruntime_genai.models.builder" && rm -rf /tmp/*
COPY --from=wheel /installed /
ENV EDGORA_IMAGE=chat
USER 10001:10001
ENTRYPOINT ["edgora"]
