name: CI
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  ci:
    runs-on: ubuntu-22.04 # Later versions restrict the user namespaces that some tests need.
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The compatibility tests build earlier releases.
      - uses: ./.github/actions/setup
      - run: make ci
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-results
          path: test-results
