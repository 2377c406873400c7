# These jobs run the targets of .ci/run side by side, and govulncheck. docs/testing.md describes each target.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1" # A vulnerability can be published without any commit here.

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  make:
    name: make ${{ matrix.targets }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - targets: lint
          - targets: vulncheck
          - targets: test FULL=1
          - targets: race-fast
          - targets: model test-sims mutations
          - targets: sim-node SEEDS=60
          - targets: integration soak MINUTES=2.5
          - targets: upgrade-test bench-test
          - targets: regress ARGS=-short
          - targets: hosts-fast vault-test node-test
          - targets: image-test clients-test postgres-test ui-test
          - targets: kubernetes-test s3-test stock-test
          - targets: guide-test
    # The targets install Debian's packages as root, and some tests create namespaces.
    container:
      image: golang:1.26
      options: --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The tests of upgrades build the earlier releases.
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - if: contains(matrix.targets, 'kubernetes-test') || matrix.targets == 'guide-test'
        uses: mamba-org/setup-micromamba@v2
      - run: make -k ${{ matrix.targets }}
