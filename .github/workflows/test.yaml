name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: 0

# A runner is promised only 14 GB of disk space. So each job first deletes SDKs that Stator does not use, and has at most one cluster.
jobs:
  default:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - name: Free disk space
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: {persist-credentials: false}
      - name: Install Rust
        run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - run: cargo xtask test
      - if: failure()
        uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with: {name: reports-default, path: target/test-reports}

  extended:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # As root on Debian, xtask installs the packages that it needs. Some tests create namespaces and mount file systems.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
      volumes: ["/usr:/runner-usr"]
    env:
      # .ci/run explains this.
      RUSTC_WORKSPACE_WRAPPER: clippy-driver
    steps:
      - name: Free disk space
        run: rm -rf /runner-usr/local/lib/android /runner-usr/share/dotnet /runner-usr/local/.ghcup
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: {persist-credentials: false}
      - name: Install Rust
        run: rustup component add clippy rustfmt
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with: {node-version: 20}
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3
        with: {init-shell: none}
      - run: cargo xtask test --only build,downloads,lint,rust-extended,conformance-cluster,dax-clients,tools
      - if: failure()
        uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with: {name: reports-extended, path: target/test-reports}

  kind:
    # This runner has Docker. With micromamba, xtask uses the kind, kubectl, helm and node image that tests/src/kind pins,
    # and not those of the runner.
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - name: Free disk space
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: {persist-credentials: false}
      - name: Install Rust
        run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3
        with: {init-shell: none}
      - run: cargo xtask test --only build,downloads,setup,kind
      - if: failure()
        uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with: {name: reports-kind, path: target/test-reports}

  other-machines:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: {persist-credentials: false}
      - name: Install Rust
        run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - run: cargo xtask demo --once
      - run: cargo test --locked
