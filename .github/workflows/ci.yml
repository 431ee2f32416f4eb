name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      # Ubuntu restricts the user namespaces that the rootless tests create.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # .ci/run installs Debian 12's packages, as root. This is not a `container:` job, which would give the tests the
      # runner's Docker socket. Data roots are on volumes, since overlayfs cannot be the upper layer of another overlayfs.
      # The reference data is not in the repository, so its tests are skipped.
      - name: Run .ci/run
        run: >-
          docker run --rm --init --privileged --cgroupns host
          --volume "$PWD:/src/shoal" --workdir /src/shoal
          --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro"
          --volume /lib/modules:/lib/modules:ro
          --volume /tmp --volume /var/tmp --volume /var/lib/shoal-lab
          --env SHOAL_SHARED=none
          node:26-bookworm
          sh -c 'git config --global safe.directory /src/shoal && exec .ci/run --shard ${{ matrix.shard }}/3'
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-${{ matrix.shard }}.log
          path: build/test.log

  # The packages, built with only what the README names.
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # the version has the number of commits
      - run: >-
          docker run --rm --volume "$PWD:/src/shoal" --workdir /src/shoal node:26-bookworm
          sh -c 'git config --global safe.directory /src/shoal && npm run package'
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: build/package/shoal*

  cli-macos:
    runs-on: macos-15
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version-file: package.json
      - run: npm run package -- --format cli
      - run: node scripts/build.mjs ts
      - run: npx ava build/test/package/cli.test.js build/test/cli/{failover,remote-script}.test.js
