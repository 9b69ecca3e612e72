name: Set up
description: Installs Go, Node.js, Python, Java, Maven, micromamba and the programs that the checks need.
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
        node-version: 26
    - uses: actions/setup-python@v6
      with:
        python-version: '3.15'
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - uses: stCarolas/setup-maven@v5
      with:
        maven-version: 3.10.3
    - uses: mamba-org/setup-micromamba@v3
    # Ubuntu restricts user namespaces, which Chromium's sandbox and the tests of full disks and start pages need.
    - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      shell: bash
    - run: make tools
      shell: bash
