name: ci

on:
  push:
    branches: [main]
  pull_request:
  schedule:
  # Tests that try many examples try forty times as many.
  - cron: "43 1 * * 1-5"

env:
  HYPOTHESIS_PROFILE: ${{ github.event_name == 'schedule' && 'night' || 'push' }}

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  embedded:
    name: check and test on the embedded control plane
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The test of upgrades installs earlier commits.
          fetch-depth: 0
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: actions/setup-go@v5
        with:
          go-version-file: tools/go.mod
          # What is not downloaded is built from pinned sources: with a cache of what was compiled, in a minute.
          cache-dependency-path: tools/go.sum
      - run: .ci/run

  kind:
    name: the main job on kind
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: actions/setup-go@v5
        with:
          go-version-file: tools/go.mod
          cache: false
      - run: go install sigs.k8s.io/kind@v0.33.0 && echo "$(go env GOPATH)/bin" >> "$GITHUB_PATH"
      - run: make test KIND=1

  image-python:
    name: unit tests on the Python of the image
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.13"
      - uses: actions/setup-go@v5
        with:
          go-version-file: tools/go.mod
          cache-dependency-path: tools/go.sum
      - run: make test-fast ARGS="-m 'not cluster'"

  image:
    name: build the image
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: docker build --tag lockflight:ci .
      - name: Its programs start without a network and without a writable disk
        run: |
          run() { docker run --rm --network none --read-only --tmpfs /tmp lockflight:ci "$@"; }
          run python -c 'import lockflight.main, lockflight.bootstrap'
          run helm version
          run python -c 'import shutil, sys; sys.exit(shutil.which("helm-engine") is None)'

  docs:
    name: build the documentation
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - run: make docs
