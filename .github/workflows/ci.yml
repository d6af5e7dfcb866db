# The Makefile's targets, each on a machine of its own. .ci/run adds `make test-realtime`, with containers and Chromium.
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
  make:
    name: make ${{ matrix.targets }} (Python ${{ matrix.python }}, ${{ matrix.system }})
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-24.04]
        python: ["3.11"]
        targets: [check docs, demo test-oldest, test test-compiled, test-integration, test-slow, quick]
        include:
          - { system: ubuntu-24.04, python: "3.14", targets: demo test-python }
          - { system: macos-15, python: "3.12", targets: demo test }
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some tests run earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - if: runner.os == 'Linux'
        run: sudo apt-get update -qq && sudo apt-get install -y -qq redis-server
      - if: runner.os == 'macOS'
        run: brew install redis
      - run: make ${{ matrix.targets }}
