# Three images: node (API and consensus processes), fleet (UEs), allocator (the only one with solvers, and with torch).
# A fourth, native, is built only on request: a node with onnxruntime, for models that its operator installs. So is science,
# which serves that environment as uid 10002, and chat, which is native with what converts models for chat and speech.
# Classic instructions only, so that an engine without BuildKit builds them too. What changes seldom comes first: other
# people's packages are a layer of their own, made from nothing but their pins; ours is one small wheel on top.
# All else runs as uid 10001, and nothing needs a writable root.

FROM python:3.11-slim-bookworm AS base
RUN groupadd --gid 10001 edgora \
 && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin edgora
ENV PYTHONUNBUFFERED=1 HOME=/tmp

# The packages of each image, as pyproject.toml names them. A change elsewhere in that file leaves these lists, and so
# the layers made from them, as they are. EXTRAS: further extras of pyproject.toml, e.g. trace; none by default.
FROM base AS lists
WORKDIR /src
COPY pyproject.toml constraints.txt deploy/images/install.sh deploy/images/install_torch.sh ./
ARG EXTRAS=""
RUN python -c "import os, tomllib; p = tomllib.load(open('pyproject.toml', 'rb'))['project']; x = p['optional-dependencies']; d = p['dependencies']; e = [r for n in os.environ.get('EXTRAS', '').split() for r in x[n]]; \
  [open('/src/' + n + '.txt', 'w').write('\n'.join(r)) for n, r in {'node': d + x['node'] + x['chain'] + e, 'fleet': d + e + ['numpy', *(n for n in x['node'] if n.startswith('wasmtime'))], \
  'native': [r for r in x['models'] + x['audio'] + x['native'] if not r.startswith('edgora')], 'chat': x['chat'][1:], 'solve': x['solve'], 'build': tomllib.load(open('pyproject.toml', 'rb'))['build-system']['requires']}.items()]"

FROM base AS wheel
COPY --from=lists /src/constraints.txt /src/build.txt /lists/
RUN pip install --quiet --no-cache-dir -c /lists/constraints.txt -r /lists/build.txt
WORKDIR /src
COPY pyproject.toml README.md LICENSE ./
COPY contracts/edgora contracts/edgora
COPY clients clients
COPY allocator allocator
COPY services services
COPY deploy/edgora deploy/edgora
COPY deploy/scenarios deploy/scenarios
COPY cli cli
RUN pip wheel --quiet --no-cache-dir --no-deps --no-build-isolation --wheel-dir /dist .

FROM base AS node-packages
COPY --from=lists /src/constraints.txt /src/install.sh /src/node.txt /lists/
RUN sh /lists/install.sh node

# The runtimes `python` and `onnx`, compiled, so that a node starts with them and needs no network. Every build gives
# the same bytes. Only what the build imports is copied, so a change elsewhere leaves this layer as it is.
FROM node-packages AS runtimes
RUN apt-get update -qq && apt-get install -y -qq --no-install-recommends npm >/dev/null
COPY services/edgora/fsync.py services/edgora/user_files.py /src/edgora/
COPY services/edgora/wire /src/edgora/wire
COPY services/edgora/outbound /src/edgora/outbound
COPY services/edgora/compute /src/edgora/compute
RUN EDGORA_RUNTIMES_DIR=/opt/runtimes PYTHONPATH=/src PIP_NO_CACHE_DIR=1 \
    python -c "from edgora.compute.runtimes.installed.installer import install; [install(name, report=print) for name in ('python', 'onnx')]" \
 && chmod -R a+rX,a-w /opt/runtimes

# A volume takes owner and mode from the folder it is first mounted over: these are why uid 10001 can write to its own.
FROM node-packages AS node-base
RUN mkdir -p /genesis /node /deployer /nodes/deployer /nodes/node0 /nodes/node1 /nodes/node2 /nodes/node3 /backup /models /gateway \
 && chown -R edgora:edgora /genesis /node /deployer /nodes /backup /models /gateway \
 && install -d -o 10002 -g edgora -m 750 /environments \
 && chmod 700 /node /deployer /nodes/* /backup /gateway
COPY --from=runtimes /opt/runtimes /opt/runtimes
ENV EDGORA_RUNTIMES_DIR=/opt/runtimes

FROM node-base AS node
COPY --from=wheel /dist /dist
RUN pip install --quiet --no-cache-dir --no-deps /dist/*.whl
USER 10001:10001
ENTRYPOINT ["edgora"]

FROM base AS fleet
COPY --from=lists /src/constraints.txt /src/install.sh /src/fleet.txt /lists/
RUN sh /lists/install.sh fleet
COPY --from=wheel /dist /dist
RUN pip install --quiet --no-cache-dir --no-deps /dist/*.whl
USER 10001:10001
ENTRYPOINT ["edgora"]

FROM node-packages AS allocator
COPY --from=lists /src/solve.txt /src/install_torch.sh /lists/
RUN sh /lists/install.sh solve
# One step of training compiles the part of torch that jobs import.
ARG EDGORA_TORCH_INDEX
RUN HOME=/root PIP_NO_CACHE_DIR=1 sh /lists/install_torch.sh python /lists/constraints.txt \
 && HOME=/root python -c "import torch; w = torch.ones(1, requires_grad=True); w.sum().backward(); torch.optim.Adam([w]).step()" \
 && rm -rf /tmp/*
RUN mkdir -p /jobs && chown edgora:edgora /jobs && chmod 700 /jobs
COPY --from=wheel /dist /dist
RUN pip install --quiet --no-cache-dir --no-deps /dist/*.whl
USER 10001:10001
ENTRYPOINT ["edgora"]

# Last, because an engine without BuildKit builds every stage above the one that it is asked for.
FROM node-base AS native-packages
COPY --from=lists /src/native.txt /lists/
RUN HOME=/root sh /lists/install.sh native
ENV ORT_DISABLE_TELEMETRY=1

FROM native-packages AS native
COPY --from=wheel /dist /dist
RUN pip install --quiet --no-cache-dir --no-deps /dist/*.whl
USER 10001:10001
ENTRYPOINT ["edgora"]

FROM node AS science
USER 0:0
RUN HOME=/root PIP_NO_CACHE_DIR=1 edgora runtime install science && chmod -R a+rX,a-w /opt/runtimes/environments
USER 10002:10001

FROM native-packages AS chat
COPY --from=lists /src/chat.txt /src/install_torch.sh /lists/
ARG EDGORA_TORCH_INDEX
RUN HOME=/root PIP_NO_CACHE_DIR=1 sh /lists/install_torch.sh python /lists/constraints.txt \
 && HOME=/root pip install --quiet --no-cache-dir --no-compile --constraint /lists/constraints.txt --requirement /lists/chat.txt
COPY --from=wheel /dist /dist
RUN pip install --quiet --no-cache-dir --no-deps /dist/*.whl
USER 10001:10001
ENTRYPOINT ["edgora"]
