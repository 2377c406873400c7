# CONTRIBUTING.md describes the targets.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 360 || 90 }}
    # The targets install Debian's packages as root, and some tests create namespaces.
    container:
      image: golang:1.27
      options: --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The tests of upgrades build the earlier releases.
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
      - if: github.event_name != 'schedule'
        run: make ci
      # The repository's variable OPENBAO_ARCHIVE is the URL of a release of OpenBao for Linux on amd64.
      - if: github.event_name == 'schedule'
        env:
          OPENBAO_ARCHIVE: ${{ vars.OPENBAO_ARCHIVE }}
        run: |
          curl -fsSL "$OPENBAO_ARCHIVE" | tar -xz -C /usr/local/bin bao
          make release-check
      - if: github.event_name == 'schedule' && !cancelled()
        run: make vulncheck
