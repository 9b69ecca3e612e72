package servecmd

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/cmd/internal/cli"
)

// The log level is invalid, so a node that passes the check does not start either.
func TestAddressesInAContainer(t *testing.T) {
	const passes, web = "silent", " --http 0.0.0.0:9644"
	for flags, want := range map[string]string{
		"":                                 "add --kafka 0.0.0.0:9092,127.0.0.1:9092 --http 0.0.0.0:9644 and either --secure or --insecure to",
		"--dev --insecure":                 "add --kafka 0.0.0.0:9092,127.0.0.1:9092 --http 0.0.0.0:9644 to",
		"--secure --kafka :9092,a:1":       "add --http 0.0.0.0:9644 to",
		"--kafka :9093" + web:              "as in --kafka :9093,127.0.0.1:9093",
		"--kafka 0.0.0.0:9092,a:1" + web:   passes,
		"--kafka 127.0.0.1:9092" + web:     passes,
		"--kafka stela:9092 --http a:9644": passes,
	} {
		data := t.TempDir()
		run := func() string {
			cmd := New(&cli.Globals{Terminal: &cli.Terminal{Err: io.Discard, Getenv: func(string) (string, bool) { return "", false }}})
			cmd.SilenceErrors, cmd.SilenceUsage = true, true
			cmd.SetArgs(append(strings.Fields(flags), "--in-container", "--data", data, "--log-level", passes))
			return cmd.ExecuteContext(t.Context()).Error()
		}
		if got := run(); !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", flags, got, want)
		}
		if err := os.WriteFile(filepath.Join(data, "identity"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := run(); !strings.Contains(got, want) {
			t.Errorf("%q with a directory that has data: %q", flags, got)
		}
	}
}

func TestReadinessSocket(t *testing.T) {
	t.Chdir(t.TempDir()) // The path of a socket must be short.
	const socket = "ready"
	logger := slog.New(slog.DiscardHandler)
	killed, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		t.Fatal(err)
	}
	killed.SetUnlinkOnClose(false)
	killed.Close()

	for want, reason := range map[string]error{readyResponse: nil, "no leader": errors.New("no leader")} {
		stop := serveReadiness(socket, func() error { return reason }, logger)
		serveReadiness(socket, func() error { return errors.New("a second node") }, logger)()
		if got, err := askReadiness(socket); got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
		stop()
		if got, err := askReadiness(socket); err == nil {
			t.Errorf("a stopped node responds %q", got)
		}
	}
}
