package servecmd

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
)

func TestUnitRestartsAllButFencedNodes(t *testing.T) {
	unit, err := os.ReadFile("../../../packaging/stela.service")
	if err != nil {
		t.Fatal(err)
	}
	for failure, want := range map[error]bool{errors.Join(&server.FencedError{}, io.ErrShortWrite): true, io.ErrShortWrite: false} {
		status := cli.Report(io.Discard, nil, markFinal(ExplainServe(failure)))
		if staysDown := strings.Contains(string(unit), fmt.Sprintf("\nRestartPreventExitStatus=%d\n", status)); staysDown != want {
			t.Errorf("the node exits with %d after %q", status, failure)
		}
	}
}

func TestFencedPodWaitsForTheOperator(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var logged strings.Builder
		config := server.Config{
			Data: t.TempDir(), Network: network.NewPipes().Host("pod"), Kafka: []server.Listener{{Bind: "pod:1"}}, HTTP: "pod:2",
			SegmentBytes: 16 << 20, Logger: slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelError})),
		}
		if err := os.WriteFile(filepath.Join(config.Data, "fenced"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Minute+time.Millisecond, func() {
			if err := server.LiftFence(nil, config.Data); err != nil {
				t.Error(err)
			}
		})
		node, err := newPodNode(t.Context(), config)
		if err == nil {
			err = node.Close()
		}
		if err != nil || strings.Count(logged.String(), "this node is fenced") != 1 {
			t.Errorf("got %v, with the log %s", err, &logged)
		}
	})
}
