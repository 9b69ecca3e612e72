package servicecmd

import (
	"context"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testport"
)

// runStopped runs an App that has been told to stop, so that it returns instead of waiting for the log.
func runStopped(t *testing.T, program Program, args ...string) (c *commandLine, log string) {
	t.Helper()
	var out strings.Builder
	program.Name = "jars"
	c = &commandLine{program: program}
	c.Process = Process{Name: "jars", Out: &out, Err: &out, Getenv: func(string) string { return "" }}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.run(ctx, append(args, "--listen", "127.0.0.1:0", "--http", testport.Address(t))); err != nil {
		t.Fatal(err)
	}
	return c, out.String()
}

func TestShortBrokersFlagAndJSONLog(t *testing.T) {
	closed, exposed := testport.Address(t), filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(exposed, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(exposed, 0o644); err != nil {
		t.Fatal(err)
	}
	c, log := runStopped(t, Program{}, "-b", closed, "--log-format", "json", "--user", "ann", "--password-file", exposed)
	if c.brokers != closed {
		t.Errorf("the brokers are %q, want %q", c.brokers, closed)
	}
	if !strings.Contains(log, `"level":"WARN"`) || !strings.Contains(log, exposed) {
		t.Errorf("no warning about the password's file in %q", log)
	}
	for line := range strings.Lines(log) {
		if !json.Valid([]byte(line)) {
			t.Errorf("%q is not JSON", line)
		}
	}
}

func TestAppKeepsItsOwnFlags(t *testing.T) {
	var beans, format string
	closed := testport.Address(t)
	c, _ := runStopped(t, Program{Flags: func(flags *flag.FlagSet) func() error {
		flags.StringVar(&beans, "b", "", "")
		flags.StringVar(&format, "log-format", "", "")
		return nil
	}}, "--brokers", closed, "-b", "7", "--log-format", "xml")
	if beans != "7" || format != "xml" || c.brokers != closed {
		t.Errorf("-b is %q, --log-format %q and --brokers %q", beans, format, c.brokers)
	}
}
