name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    strategy:
      fail-fast: false
      matrix:
        # The parts of tools/soak.py
        part: [tests, upstream, distros, sim, generated, faults, chores, hostile]
        shard: [1/1]
        include:
          - {part: cluster, shard: 1/3}
          - {part: cluster, shard: 2/3}
          - {part: cluster, shard: 3/3}
    runs-on: ubuntu-24.04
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
      - run: .ci/run make soak ONLY=${{ matrix.part }} MINUTES=60 ARGS="--shard ${{ matrix.shard }}"
        # GitHub cancels a job after 6 hours. This limit leaves time to upload the logs.
        timeout-minutes: 340
      - name: Upload the logs of the failed scenarios
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: cluster-logs-${{ matrix.part }}-${{ strategy.job-index }}
          path: build/cluster-logs
          if-no-files-found: ignore
