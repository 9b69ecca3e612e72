name: Set up
description: Installs Go, Node.js, micromamba and the programs that the checks need.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with:
        go-version-file: go.mod
        cache-dependency-path: '**/go.sum'
    - uses: actions/setup-node@v4
      with:
        node-version: 20
    - uses: mamba-org/setup-micromamba@v2
    - run: make tools
      shell: bash
