name: nightly

on:
  schedule:
  - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: every suite
    uses: ./.github/workflows/suites.yaml
    with:
      cache: true
