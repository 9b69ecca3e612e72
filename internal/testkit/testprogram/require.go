package testprogram

import (
	"os"
	"os/exec"
	"testing"
)

// Require skips a test that needs a program which is not installed, because `make test` needs only Go
// and make. On a build server, the test fails instead.
func Require(t testing.TB, program string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		complain := t.Skipf
		if os.Getenv("CI") == "true" {
			complain = t.Fatalf
		}
		complain("NOT TESTED: %s is not installed", program)
	}
}
