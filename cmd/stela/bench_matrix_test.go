package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testport"
)

func TestBenchMatrixRejectsSettings(t *testing.T) {
	for flag, value := range map[string]string{
		"--designs": "monolit", "--rows": "", "--rate": "0", "--phase": "10ms", "--port": "70000",
		"--out": t.TempDir(), "--source": t.TempDir(),
	} {
		if _, problems, status := stela(t, "", "bench", "matrix", flag, value); status != 2 || !strings.Contains(problems, flag) {
			t.Errorf("%s %q: status %d, %s", flag, value, status, problems)
		}
	}
}

// The missing compiler ends the command after it has accepted the source.
func TestBenchMatrixAcceptsTheRepository(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, problems, _ := stela(t, "", "bench", "matrix", "--source", "../.."); !strings.Contains(problems, "install Go") {
		t.Error(problems)
	}
}

// The job queue must survive the kill, whatever the speed of the machine.
func TestBenchMatrixKillsTheMonolith(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles programs")
	}
	data, page := t.TempDir(), filepath.Join(t.TempDir(), "matrix.md")
	mustStela(t, "", "bench", "matrix", "--designs", "monolith-queue", "--rows", "payment", "--phase", "3s",
		"--source", "../..", "--data", data, "--out", page, "--port", strconv.Itoa(testport.Reserve(t, 8)))
	text, err := os.ReadFile(page)
	if !strings.Contains(string(text), "| orders lost | 0 |") || strings.Contains(string(text), "| orders accepted | 100 % |") {
		t.Errorf("the page: %v\n%s", err, text)
	}
	if left, err := os.ReadDir(data); err != nil || len(left) > 0 {
		t.Errorf("the run left %v behind: %v", left, err)
	}
}
