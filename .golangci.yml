# golangci-lint 2.16, run by `make lint`. What may import what, and
# wording, are tests/tidy's work; this is for what needs types.
version: "2"
run:
  timeout: 30m # With empty caches, two cores need about 15 minutes.
linters:
  default: none
  enable: # alphabetical; each line earns its place
    - bodyclose      # an HTTP answer that is not closed leaks its connection
    - copyloopvar
    - depguard       # the few packages that nobody may import
    - durationcheck  # two durations are never multiplied
    - errcheck       # no error is dropped
    - errorlint      # %w and errors.Is/As
    - exhaustive     # a switch over a state names every state
    - forbidigo      # no printing, no sleeping
    - godot          # comments are sentences
    - govet
    - ineffassign
    - misspell
    - modernize      # one dialect: the newest
    - nilerr         # an error that was found is not turned into success
    - nolintlint     # an exception says which rule and why
    - revive
    - rowserrcheck
    - sloglint       # constant messages, attributes for the rest
    - staticcheck
    - unconvert
    - unused
    - usestdlibvars
    - usetesting     # t.TempDir, t.Context
    - wastedassign
  settings:
    depguard:
      rules:
        main:
          deny:
            - { pkg: log$, desc: "use log/slog, passed in" }
            - { pkg: github.com/pkg/errors, desc: "use errors and fmt.Errorf with %w" }
            - { pkg: github.com/stretchr/testify, desc: "plain testing reads better and fails clearer" }
            - { pkg: github.com/spf13/viper, desc: "cmd reads its few settings itself" }
            - { pkg: io/ioutil, desc: "use io and os" }
            - { pkg: math/rand$, desc: "use math/rand/v2" }
    errcheck:
      exclude-functions:
        - (io.Closer).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (*os.File).Close
        - (net/http.ResponseWriter).Write
        # A terminal or pipe that is gone is found by the write that follows, or by nobody.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    exhaustive:
      default-signifies-exhaustive: true
    forbidigo:
      analyze-types: true
      forbid:
        - { pattern: '^fmt\.Print', msg: "only cmd prints" }
        - { pattern: '^synctest\.Test$', msg: "bubble.Test does not crash the race detector" }
        - { pattern: '^time\.Sleep$', msg: "wait for a condition" }
    govet:
      enable-all: true
      disable: [fieldalignment, shadow] # order of fields is for readers; err is shadowed by design
    nolintlint:
      require-explanation: true
      require-specific: true
    sloglint:
      forbidden-keys: [err] # it is "error"
    revive:
      rules:
        - { name: context-as-argument }
        - { name: early-return }
        - { name: error-naming }
        - { name: exported }
        - { name: indent-error-flow }
        - { name: package-comments }
        - { name: receiver-naming }
        - { name: unexported-return }
    staticcheck:
      checks:
        - all
        - -ST1000 # package comments are revive's
        - -ST1003 # names are ours to choose
        - -ST1023 # a written type may be there for the reader
        - -S1016  # events of two services that look alike today are not the same type
        - -QF*    # ways to write the same
  exclusions:
    generated: strict
    paths: [node_modules, testdata]
    rules:
      - { path: '^internal/testkit/bubble/', linters: [forbidigo], text: 'synctest\.Test' }
      # Programs print.
      - { path: '^cmd/|^examples/hello/', linters: [forbidigo], text: 'fmt\.Print' }
      - { path: '^tests/clients/|example_test\.go$', linters: [forbidigo], text: 'fmt\.Print' }
      # Sleeping in tests is tests/tidy's: in virtual time it is right.
      - { path: '_test\.go$|^tests/simtest/', linters: [forbidigo], text: 'time\.Sleep' }
      - { path: '_test\.go$', linters: [revive, errcheck] }
formatters:
  enable: [gci, gofumpt]
  settings:
    gci:
      sections: [standard, default, localmodule]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
