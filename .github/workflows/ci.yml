# The stages of .ci/run, spread over several machines; a newcomer's commands on Linux and macOS; and the client on Windows.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  stages:
    name: ${{ matrix.stages }}
    runs-on: ubuntu-24.04
    timeout-minutes: 95 # .ci/run ends before, and says what still ran
    strategy:
      fail-fast: false
      matrix:
        stages:
          - check docs left-out
          - test-unprivileged test-compiled
          - test-oldest
          - test-computing
          - test-services
          - test-live test-ray
          - test-browser
          - images test-containers
          - quick sim-fresh
    env:
      EDGORA_TORCH_INDEX: https://download.pytorch.org/whl/cpu
      BROWSER_PACKAGES: "" # the runner has Chromium, and Ubuntu no such package
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some tests run earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet # the images and models need their disk space
      # Some tests make network namespaces, or act as other users.
      - run: sudo --preserve-env --set-home env "PATH=$PATH" .ci/run ${{ matrix.stages }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.stages }}
          path: run/ci

  windows:
    name: the client (Windows)
    runs-on: windows-2025
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m pip install --constraint constraints.txt ".[gateway,chain,solve]" pytest
      # This runner has no Linux containers, and so no servers. `make test-full` runs the rest under Wine.
      - run: python -m pytest tests/windows/check_alone.py

  newcomer:
    name: make ${{ matrix.targets }} (${{ matrix.system }})
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - { system: ubuntu-24.04, targets: demo test-integration }
          - { system: macos-15, targets: demo test }
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some tests run earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - if: runner.os == 'Linux'
        run: sudo apt-get update -qq && sudo apt-get install -y -qq redis-server
      - if: runner.os == 'macOS'
        run: brew install redis
      - run: make ${{ matrix.targets }}
