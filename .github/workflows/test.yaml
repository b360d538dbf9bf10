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
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: dtolnay/rust-toolchain@v1
        with: {toolchain: "1.95"}
      - run: cargo xtask test
      - if: failure()
        uses: actions/upload-artifact@v7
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
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: dtolnay/rust-toolchain@v1
        with: {toolchain: "1.95", components: "clippy,rustfmt"}
      - uses: actions/setup-node@v5
        with: {node-version: 20}
      - uses: mamba-org/setup-micromamba@v3
        with: {init-shell: none}
      - run: cargo xtask test --only build,downloads,lint,rust-extended,conformance-cluster,dax-clients,tools
      - if: failure()
        uses: actions/upload-artifact@v7
        with: {name: reports-extended, path: target/test-reports}

  kind:
    # This runner has Docker. With micromamba, xtask uses the kind, kubectl, helm and node image that tests/src/kind pins,
    # and not those of the runner.
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - name: Free disk space
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: dtolnay/rust-toolchain@v1
        with: {toolchain: "1.95"}
      - uses: mamba-org/setup-micromamba@v3
        with: {init-shell: none}
      - run: cargo xtask test --only build,downloads,setup,kind
      - if: failure()
        uses: actions/upload-artifact@v7
        with: {name: reports-kind, path: target/test-reports}
