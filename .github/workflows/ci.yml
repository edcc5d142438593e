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
    timeout-minutes: 90
    container:
      # This image is Debian 12 with Node.js, git, make and a compiler.
      image: node:20-bookworm
      # The real Pacemaker clusters run in network, mount and PID namespaces. The package tests
      # mount overlay file systems in /tmp, which therefore must not be an overlay itself.
      options: --privileged --init
      volumes: [/tmp]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Let the tests clone the checkout
        run: git config --system --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install Python 3.9, the oldest version that the agent and the CLI support
        run: |
          micromamba create --yes --prefix /opt/python3.9 --channel conda-forge python=3.9
          ln -s /opt/python3.9/bin/python3.9 /usr/local/bin/python3.9
      - run: .ci/run
