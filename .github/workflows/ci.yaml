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
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The test of upgrades installs earlier commits.
          fetch-depth: 0
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v5
        with:
          go-version-file: tools/go.mod
          # What is not downloaded is built from pinned sources: with a cache of what was compiled, in a minute.
          cache-dependency-path: tools/go.sum
      - run: .ci/run

  slow:
    name: the long scenarios, part ${{ matrix.shard }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        shard: [1/3, 2/3, 3/3]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v5
        with:
          go-version-file: tools/go.mod
          cache-dependency-path: tools/go.sum
      # In the order of the files, as in .ci/run.
      - run: make test-slow SHARD=${{ matrix.shard }} ARGS='-p no:randomly'

  older:
    name: the main job on Kubernetes 1.34
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v5
        with:
          go-version-file: tools/go.mod
          cache-dependency-path: tools/go.sum
      - run: make test-older KUBERNETES=1.34

  kind:
    name: the main job on kind
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # tests/compatibility/surface reads the latest release.
          fetch-depth: 0
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v5
        with:
          go-version-file: tools/go.mod
          cache: false
      - run: go install sigs.k8s.io/kind@v0.33.0 && echo "$(go env GOPATH)/bin" >> "$GITHUB_PATH"
      - run: make test KIND=1

  image:
    name: all five processes start from the image
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v5
        with:
          go-version-file: tools/go.mod
          cache-dependency-path: tools/go.sum
      - run: docker build --tag lockflight:ci .
      - run: make test-image ARGS='--image lockflight:ci'

  docs:
    name: build the documentation
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - run: make docs
