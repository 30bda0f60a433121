name: nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The long suites of .ci/run. The others run before a release, and most of them need further programs or models.
  long:
    strategy:
      fail-fast: false
      matrix:
        suites:
          - core
          - long
          - seeds more_seeds availability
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
