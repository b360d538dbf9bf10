name: Release

on:
  push:
    tags: ["v*"]
  # A manual run tests and packages, and publishes nothing.
  workflow_dispatch:

permissions:
  contents: read

concurrency: release-${{ github.ref }}

jobs:
  test:
    uses: ./.github/workflows/test.yaml

  linux:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 300
    # Debian 12 has an older glibc than the runner, so the programs run on more systems.
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: cargo xtask package --pgo --only archive,deb,images,sbom
      - uses: actions/upload-artifact@v7
        with: {name: "packages-${{ matrix.runner }}", path: target/packages}

  macos:
    strategy:
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: dtolnay/rust-toolchain@v1
        with: {toolchain: "1.95"}
      - run: cargo xtask package --only archive,sbom
      - uses: actions/upload-artifact@v7
        with: {name: "packages-${{ matrix.runner }}", path: target/packages}

  publish:
    if: github.event_name == 'push'
    needs: [test, linux, macos]
    # This runner has gh.
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: dtolnay/rust-toolchain@v1
        with: {toolchain: "1.95"}
      - uses: mamba-org/setup-micromamba@v3
        with: {init-shell: none}
      - uses: azure/setup-helm@v5
        with: {version: v3.19.0}
      - uses: actions/download-artifact@v8
        with: {pattern: packages-*, merge-multiple: true, path: target/packages}
      - run: >-
          cargo xtask publish --from target/packages --registry ghcr.io
          --repository "$GITHUB_REPOSITORY" --tag "$GITHUB_REF_NAME" --user "$GITHUB_ACTOR"
        env:
          GH_TOKEN: ${{ github.token }}
