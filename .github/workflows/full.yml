# What CI leaves out: the tests that are marked `needs`, all seeds and cases, and the searches for planted bugs.
name: Full

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  make:
    name: make ${{ matrix.targets }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        targets:
          - test-full TIERS='test test-compiled test-slow'
          - test-full TIERS=test-realtime
          - -k mutants invariants slither sim-long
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
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq --no-install-recommends redis-server nginx-light caddy wine wine64
      - run: make ${{ matrix.targets }}
