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
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:12
      # The real Pacemaker clusters run in network, mount and PID namespaces. The package tests
      # mount overlay file systems in /tmp, which therefore must not be an overlay itself.
      options: --privileged --init
      volumes: [/tmp]
    steps:
      # The workflow provides only git and micromamba. .ci/run installs everything else.
      - name: Install git, without which the checkout has no history
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Let the tests clone the checkout
        run: git config --system --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-version: 2.9.0-0
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run
      - name: Upload the logs of the failed scenarios
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: cluster-logs
          path: build/cluster-logs
          if-no-files-found: ignore
