name: Nightly
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        target: [full, race, sim, sim-tier, sim-link, sim-regions, fuzz, clients, browser, vulnerable]
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The compatibility tests build earlier releases.
      - uses: ./.github/actions/setup
      - run: make ${{ matrix.target }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: test-results-${{ matrix.target }}
          path: test-results
