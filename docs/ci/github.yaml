# .github/workflows/release.yaml
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
  id-token: write
jobs:
  release:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      # Your copy of Lockflight, at a tag or commit.
      - uses: bank/lockflight@VERSION
        with:
          server: https://hub.bank.example:6443
          ca: ci/hub-ca.pem
          stack: payments
      # Earlier steps build the chart, and write the reports.
      - run: >-
          lockflight release create --application payments --version "${GITHUB_REF_NAME#v}"
          --chart oci://registry.bank.example/charts/payments --from-git
          --evidence reports --evidence integration-tests=integration-reports
