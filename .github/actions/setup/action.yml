name: Set up
description: Installs Go, Node.js, Java, micromamba and the programs that the checks need.
runs:
  using: composite
  steps:
    # With go-version-file, the action would install exactly go.mod's minimum, which lacks the security fixes.
    - uses: actions/setup-go@v6
      with:
        go-version: '1.27'
        check-latest: true
        cache-dependency-path: '**/go.sum'
    - uses: actions/setup-node@v6
      with:
        node-version: 20
    # Kafka 4 needs at least Java 17, and the older Kafkas of the link's tests are tested with it.
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 17
    - uses: mamba-org/setup-micromamba@v3
    # Ubuntu restricts user namespaces, which Chromium's sandbox and the tests of full disks and start pages need.
    - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      shell: bash
    - run: make tools
      shell: bash
