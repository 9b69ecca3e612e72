package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stela-db/stela/cmd/internal/demo"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/services/shop"
)

// TestDemo runs the demo with and without Node.js.
func TestDemo(t *testing.T) {
	t.Run("with this machine's programs", func(t *testing.T) {
		if testing.Short() {
			t.Skip("the demo downloads kafkajs; runs in `make soak`")
		}
		checkDemo(t, os.Getenv("PATH"))
	})
	t.Run("without node", func(t *testing.T) {
		if out := checkDemo(t, "/nowhere"); !strings.Contains(out, "franz-go sends the same record") {
			t.Error("the output does not say that franz-go is used")
		}
	})
}

// checkDemo runs the demo, checks its layout and logs, and returns its output.
func checkDemo(t *testing.T, path string) string {
	t.Helper()
	data := filepath.Join(t.TempDir(), "demo")
	out, err := runDemo(t, path, data)
	if err != nil {
		t.Error(err)
	}
	for _, want := range []string{"SHIPPED", "0 lost", "kill -9", "equal.", "Everything worked."} {
		if !strings.Contains(out, want) {
			t.Errorf("the output does not have %q", want)
		}
	}
	for line := range strings.Lines(out) {
		if n := utf8.RuneCountInString(strings.TrimRight(line, "\n")); n > demo.Columns && !strings.Contains(line, data) {
			t.Errorf("%d columns: %s", n, line)
		}
	}
	if _, err := os.Stat(filepath.Join(data, "logs", "node-1.log")); err != nil {
		t.Errorf("the logs are not kept: %v", err)
	}
	return out
}

func runDemo(t *testing.T, path, data string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*demo.Timeout)
	defer cancel()
	args := []string{"demo", "--exit", "--data", data}
	for flag, count := range map[string]int{"--kafka-port": demo.Nodes, "--http-port": demo.Nodes, "--raft-port": demo.Nodes, "--gateway-port": len(shop.Roles())} {
		args = append(args, flag, strconv.Itoa(testport.Reserve(t, count)))
	}
	cmd := exec.CommandContext(ctx, binary(), args...)
	cmd.Env = append(process.Environment(), "PATH="+path)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%w\n%s\n%s", err, stdout.String(), stderr.String())
	}
	return stdout.String(), nil
}
