package clients

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// joinDialError is how franz-go gives up after it has asked a dead broker for the coordinator twice in a
// row, once as a known broker and once as a seed. That also happens with its own fake cluster.
const joinDialError = `unable to join group session: unable to dial: [^{}]*`

var (
	// onlyJoinDialErrors matches a test's message that ends with that error, or with a poll's list of only such errors.
	onlyJoinDialErrors = regexp.MustCompile(`^[^{}]*(` + joinDialError + `|\[( ?\{ -?\d+ ` + joinDialError + `\})+\])$`)
	// routineMessage matches what the suite's helpers log without failing a test.
	routineMessage = regexp.MustCompile(`_test\.go:\d+: (deleting |unable to delete |FAILED TESTING -- NOT DELETING |\S+ completed in )`)
	// testMarker matches the lines with which `go test -v` says whose messages follow.
	testMarker = regexp.MustCompile(`^=== (?:RUN|CONT|NAME) +(\S*)`)
	testResult = regexp.MustCompile(`^ *--- (PASS|FAIL): (\S+)`)
)

// A suiteRun takes the output of `go test -v` and keeps what matters. A test that fails may print gigabytes.
type suiteRun struct {
	passed, failed, repeated []string // the names of top-level tests
	problems                 []string // lines that tell why tests failed
	err                      error    // of the process

	failedParts []string        // the names of the subtests that failed
	onlyDialed  map[string]bool // for each test or subtest with messages, whether all were joinDialError
	finished    bool            // The program has printed its verdict, so no panic has kept tests from running.
	current     string          // the test or subtest whose messages follow
	rest        []byte          // of an incomplete line
}

// runSuite runs the tests that match a pattern, and repeats those once that failed only with joinDialError.
func runSuite(pattern string, execute func(pattern string, out io.Writer) error) *suiteRun {
	once := func(pattern string) *suiteRun {
		r := &suiteRun{onlyDialed: map[string]bool{}}
		r.err = execute(pattern, r)
		return r
	}
	first := once(pattern)
	first.repeated = slices.DeleteFunc(slices.Clone(first.failed), func(name string) bool { return !first.mayRepeat(name) })
	if len(first.repeated) == 0 {
		return first
	}
	second := once("^(" + strings.Join(first.repeated, "|") + ")$")
	first.failed = slices.DeleteFunc(first.failed, func(name string) bool { return slices.Contains(second.passed, name) })
	first.passed, first.problems = append(first.passed, second.passed...), append(first.problems, second.problems...)
	if len(first.failed) == 0 {
		first.err = second.err
	}
	return first
}

func (r *suiteRun) String() string {
	return fmt.Sprintf("franz-go's suite: %d passed, %d failed, %d repeated after a dial error %v", len(r.passed), len(r.failed), len(r.repeated), r.repeated)
}

// mayRepeat reports whether joinDialError explains every failure in a test or subtest.
func (r *suiteRun) mayRepeat(name string) bool {
	explained, hasMessages := r.onlyDialed[name]
	if hasMessages && !explained || !r.finished {
		return false
	}
	for _, part := range r.failedParts {
		if strings.HasPrefix(part, name+"/") {
			if explained = r.mayRepeat(part); !explained {
				break
			}
		}
	}
	return explained
}

func (r *suiteRun) Write(b []byte) (int, error) {
	r.rest = append(r.rest, b...)
	for {
		line, rest, complete := bytes.Cut(r.rest, []byte("\n"))
		if !complete {
			return len(b), nil
		}
		r.add(string(line[:min(len(line), 1000)]))
		r.rest = rest
	}
}

func (r *suiteRun) add(line string) {
	const mostProblems = 200
	switch marker, result := testMarker.FindStringSubmatch(line), testResult.FindStringSubmatch(line); {
	case marker != nil:
		r.current = marker[1]
	case result != nil:
		r.addResult(result[2], result[1] == "PASS")
	case line == "FAIL" || line == "PASS":
		r.finished = true
	case strings.Contains(line, "_test.go:") && !routineMessage.MatchString(line) || strings.HasPrefix(line, "panic"):
		soFar, hasMessages := r.onlyDialed[r.current]
		r.onlyDialed[r.current] = (soFar || !hasMessages) && onlyJoinDialErrors.MatchString(line)
		if len(r.problems) < mostProblems {
			r.problems = append(r.problems, line)
		}
	}
}

func (r *suiteRun) addResult(name string, passed bool) {
	switch isSubtest := strings.Contains(name, "/"); {
	case isSubtest && !passed:
		r.failedParts = append(r.failedParts, name)
	case !passed:
		r.failed = append(r.failed, name)
	case !isSubtest:
		r.passed = append(r.passed, name)
	}
}
