name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  suites:
    uses: ./.github/workflows/suites.yml

  # The suites run only on Linux x64.
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - run: npm test

  # The addons and the built package, under the runner's Node.js instead of the pinned one that npm scripts use.
  platform:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, windows-2025]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - run: >-
          node --test --test-concurrency=1
          test/faults/platforms/platform.test.ts
          src/env-node/files/busy-files.test.ts
          src/env-node/engine/rocksdb-engine.test.ts
          src/env-node/vector-index/usearch-index.test.ts
          src/env-node/object-store/directory-store.test.ts
