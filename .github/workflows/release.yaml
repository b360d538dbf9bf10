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
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: {persist-credentials: false}
      - run: cargo xtask package --pgo --only archive,deb,images,sbom
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with: {name: "packages-${{ matrix.runner }}", path: target/packages}

  macos:
    strategy:
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: {persist-credentials: false}
      - name: Install Rust
        run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - run: cargo xtask package --only archive,sbom
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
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
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: {persist-credentials: false}
      - name: Install Rust
        run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3
        with: {init-shell: none}
      - name: Install Helm
        run: |
          micromamba create --yes --prefix "$RUNNER_TEMP/helm" --channel conda-forge kubernetes-helm=3.19.0
          echo "$RUNNER_TEMP/helm/bin" >> "$GITHUB_PATH"
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: {pattern: packages-*, merge-multiple: true, path: target/packages}
      - run: >-
          cargo xtask publish --from target/packages --registry ghcr.io
          --repository "$GITHUB_REPOSITORY" --tag "$GITHUB_REF_NAME" --user "$GITHUB_ACTOR"
        env:
          GH_TOKEN: ${{ github.token }}
