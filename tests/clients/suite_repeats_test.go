package clients

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestSuiteRepeatsOnlyAfterTheDialError(t *testing.T) {
	refused := errors.New("unable to dial: dial tcp 127.0.0.1:9: connect: connection refused")
	join := kgo.FetchError{Err: &kgo.ErrGroupSession{Err: refused}}
	polled := func(errs ...kgo.FetchError) string {
		return fmt.Sprintf("    a_test.go:1: poll got unexpected errs: %v\n", errs)
	}
	const (
		starts, fails, passes = "=== RUN   TestA\n", "--- FAIL: TestA (1s)\n", "--- PASS: TestA (1s)\nPASS\n"
		end, lost             = "FAIL\n", "    a_test.go:2: a record is missing\n"
		cleanup               = "    a_test.go:3: FAILED TESTING -- NOT DELETING TOPIC t\n    a_test.go:4: TestA/x completed in 3s\n"
		rescued, final        = "1 passed, 0 failed, 1 repeated", "0 passed, 1 failed, 0 repeated"
	)
	dialed := starts + polled(join) + fails + end
	subtests := "=== CONT  TestA/x\n" + polled(join) + cleanup + "=== NAME  TestA/y\n" + lost + fails + "    --- FAIL: TestA/x (1s)\n"
	for name, test := range map[string]struct{ first, second, want string }{
		"no failure":                {passes, "", "1 passed, 0 failed, 0 repeated"},
		"once":                      {dialed, passes, rescued},
		"twice":                     {dialed, dialed, "0 passed, 1 failed, 1 repeated"},
		"then skipped":              {dialed, "--- SKIP: TestA (0s)\nPASS\n", "0 passed, 1 failed, 1 repeated"},
		"outside a list":            {starts + "    a_test.go:1: " + join.Err.Error() + "\n" + fails + end, passes, rescued},
		"in a subtest":              {subtests + "    --- PASS: TestA/y (1s)\n" + end, passes, rescued},
		"another subtest fails":     {subtests + "    --- FAIL: TestA/y (1s)\n" + end, "", final},
		"another test fails":        {"=== RUN   TestB\n" + lost + "--- FAIL: TestB (1s)\n" + dialed, passes, "1 passed, 1 failed, 1 repeated"},
		"another message":           {starts + lost + dialed, "", final},
		"another error in the poll": {starts + polled(join, kgo.FetchError{Err: io.EOF}) + fails + end, "", final},
		"another dial error":        {starts + polled(kgo.FetchError{Err: refused}) + fails + end, "", final},
		"another join error":        {starts + polled(kgo.FetchError{Err: &kgo.ErrGroupSession{Err: io.EOF}}) + fails + end, "", final},
		"no message":                {starts + fails + end, "", final},
		"a later panic":             {starts + polled(join) + fails + "=== RUN   TestB\npanic: test timed out\n", "", final},
	} {
		outputs := map[string]string{"all": test.first, "^(TestA)$": test.second}
		got := runSuite("all", func(pattern string, out io.Writer) error {
			output := outputs[pattern]
			if delete(outputs, pattern); output == "" {
				t.Errorf("%s: an unexpected run of %s", name, pattern)
			}
			if fmt.Fprint(out, output); !strings.HasSuffix(output, "PASS\n") {
				return errors.New("exit status 1")
			}
			return nil
		})
		if !strings.Contains(got.String(), test.want) || (got.err == nil) != (len(got.failed) == 0) {
			t.Errorf("%s: got %v and the error %v, want %s", name, got, got.err, test.want)
		}
	}
}
