# Runs .ci/run for every change, and each part of `make test-release` every night.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  ci:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests need Debian 12, the privileges for BPF and namespaces, and an init process that reaps orphans.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The tests of compatibility take the releases from the history.
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      - run: .ci/run

  list-parts:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: sed -n 's/^PARTS [:+]= //p' Makefile | jq -Rsr '"parts=\([scan("\\S+")])"' >>"$GITHUB_OUTPUT"

  # Each part gets its own runner, because together they could exceed the time limit of a job. No runner sees all
  # results, so only a whole `make test-release` checks that every test has run.
  nightly:
    needs: list-parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list-parts.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make install-tools TOOLS=release
      - run: make test-release PARTS="$PART"
        env:
          PART: ${{ matrix.part }}
