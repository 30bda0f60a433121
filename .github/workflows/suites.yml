# Runs each portable suite of one selection from tools/ci/suites.ts as a job of its own.
name: suites

on:
  workflow_call:
    inputs:
      selection:
        description: The option of .ci/run that selects the suites, or nothing for the gate
        type: string
        default: ''

permissions:
  contents: read

env:
  SELECTION: ${{ inputs.selection }}

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      suites: ${{ steps.list.outputs.suites }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - id: list
        run: |
          suites=$(.ci/run --list ${SELECTION:+"$SELECTION"})
          echo "suites=$suites" >>"$GITHUB_OUTPUT"

  suite:
    name: ${{ matrix.suite }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        include: ${{ fromJSON(needs.list.outputs.suites) }}
    runs-on: ubuntu-24.04
    container: ${{ matrix.container }}
    timeout-minutes: 240
    steps:
      - if: matrix.container != ''
        run: apt-get update && apt-get install -y ca-certificates git libatomic1 sudo
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade tests install earlier releases from the history.
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - if: matrix.container == ''
        uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - if: contains(fromJSON('["redis", "bullmq", "compiled_sdks"]'), matrix.suite)
        uses: actions/setup-go@v6
        with:
          go-version: '1.27'
          cache: false
      - if: matrix.suite == 'compiled_sdks'
        uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - if: matrix.suite == 'compiled_sdks'
        run: |
          curl -fsSL https://archive.apache.org/dist/maven/maven-3/3.10.3/binaries/apache-maven-3.10.3-bin.tar.gz | tar -xz -C "$RUNNER_TEMP"
          echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >>"$GITHUB_PATH"
      - if: matrix.container == ''
        uses: mamba-org/setup-micromamba@v2
      - run: bash tools/setup-debian.sh
      - run: npm ci
      - if: matrix.suite == 'slow_mutants'
        uses: actions/cache/restore@v4
        with:
          path: .ci/results/mutant-seeds.json
          key: mutant-seeds-${{ github.run_id }}
          restore-keys: mutant-seeds-
      # Root can mount small file systems and limit memory. One test runs a node as another user, who must reach the checkout.
      # Ubuntu's package `chromium` is a confined snap, so the browser tests use the plain build in the runner's image.
      - run: |
          sudo git config --system --add safe.directory "$PWD"
          chmod o+x "$HOME"
          sudo env "PATH=$PATH" CHROMIUM=/usr/bin/chromium .ci/run ${SELECTION:+"$SELECTION"} ${{ matrix.suite }}
      # The seeds are worth keeping even if a mutant has survived.
      - if: always() && matrix.suite == 'slow_mutants'
        uses: actions/cache/save@v4
        with:
          path: .ci/results/mutant-seeds.json
          key: mutant-seeds-${{ github.run_id }}
