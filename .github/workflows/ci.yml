# Checks each change: `.ci/run` on Linux, and the Rust tests on macOS and Windows. This workflow has never run.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  check:
    name: ${{ matrix.platform }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x86_64, runner: ubuntu-24.04 }
          - { platform: macos-arm64, runner: macos-15 }
          - { platform: windows-x86_64, runner: windows-2025 }
    env:
      # The quick build leaves both checks out, and only the Linux job gets them from `.ci/compile`.
      CARGO_PROFILE_DEV_DEBUG_ASSERTIONS: ${{ matrix.platform != 'linux-x86_64' }}
      CARGO_PROFILE_DEV_OVERFLOW_CHECKS: ${{ matrix.platform != 'linux-x86_64' }}
    steps:
      - name: Keep the line endings of the repository
        run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install the Rust of the Dockerfile
        run: |
          version="$(sed -n 's/^FROM rust:\([0-9.]*\).*/\1/p' Dockerfile)"
          rustup toolchain install "$version" --profile minimal --component clippy,rustfmt --no-self-update
          rustup default "$version"
      - if: runner.os == 'Linux'
        uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - if: runner.os == 'Linux'
        uses: actions/setup-node@v5
        with:
          node-version: "26"
      - if: runner.os == 'Linux'
        uses: mamba-org/setup-micromamba@v3
      - if: runner.os == 'Linux'
        run: .ci/run
      - if: runner.os == 'macOS'
        run: cargo test --locked --no-fail-fast
      # Without the suite `kill`, which needs Unix's signals and permissions, and `tidy`, which expects its paths.
      - if: runner.os == 'Windows'
        run: cargo test --locked --no-fail-fast --lib --test api --test compat --test contract --test model --test sim --test mixed
