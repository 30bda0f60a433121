name: nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # Suites of .ci/run. Those that need micromamba, other languages or downloaded models run only before a release.
  long:
    strategy:
      fail-fast: false
      matrix:
        suites:
          - core
          - long
          - seeds more_seeds
          - mutants
          - nemesis kills exactly_once
          - operations growth drills
          - upgrade old_releases tarball
          - memory
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade tests install earlier releases from the history.
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - run: bash tools/setup-debian.sh
      - run: npm ci
      # Root can mount small file systems and limit memory.
      - run: sudo env "PATH=$PATH" .ci/run ${{ matrix.suites }}
