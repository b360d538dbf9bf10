name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # As root on Debian, xtask installs the packages that it needs. Some tests create namespaces and mount file systems.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: dtolnay/rust-toolchain@v1
        with: {toolchain: "1.95", components: "clippy,rustfmt"}
      - uses: actions/setup-node@v5
        with: {node-version: 20}
      - uses: mamba-org/setup-micromamba@v2
        with: {init-shell: none}
      - run: cargo xtask test --only build,downloads,rust,conformance,conformance-cluster,dax-clients,tools
      - if: failure()
        uses: actions/upload-artifact@v5
        with: {name: reports-test, path: target/test-reports}

  kind:
    # This runner has Docker. With micromamba, xtask uses the kind, kubectl, helm and node image that tests/src/kind pins,
    # and not those of the runner.
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: dtolnay/rust-toolchain@v1
        with: {toolchain: "1.95", components: clippy}
      - uses: mamba-org/setup-micromamba@v2
        with: {init-shell: none}
      - run: cargo xtask test --only kubernetes,readme
      - if: failure()
        uses: actions/upload-artifact@v5
        with: {name: reports-kind, path: target/test-reports}
