package backups

import (
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
)

// TestScratchDoesNotOutliveSignals runs itself as the process that gets the signals.
func TestScratchDoesNotOutliveSignals(t *testing.T) {
	const endingVariable, parentVariable = "STELA_TEST_ENDING", "STELA_TEST_SCRATCH"
	if ending := os.Getenv(endingVariable); ending != "" {
		holdScratch(t, os.Getenv(parentVariable), ending)
		return
	}
	parent := t.TempDir()
	for _, step := range []struct {
		ending, launcher string
		left             int
	}{{"hangup", "env", 0}, {"kill", "env", 1}, {"kill", "env", 1}, {"ignored hangup", "nohup", 0}} {
		child := exec.CommandContext(t.Context(), step.launcher, os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
		child.Env = append(os.Environ(), endingVariable+"="+step.ending, parentVariable+"="+parent)
		// The child would inherit an ignored SIGHUP from tests that run under nohup, but not a caught one.
		caught := make(chan os.Signal, 1)
		signal.Notify(caught, syscall.SIGHUP)
		output, err := child.CombinedOutput()
		signal.Stop(caught)
		if (err != nil) != (step.ending == "kill") {
			t.Fatalf("%s: %v\n%s", step.ending, err, output)
		}
		if left, err := os.ReadDir(parent); err != nil || len(left) != step.left {
			t.Fatalf("%s leaves %v, want %d directories: %v", step.ending, left, step.left, err)
		}
	}
}

func holdScratch(t *testing.T, parent, ending string) {
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
	defer stop()
	_, remove, err := newScratch(ctx, parent, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer remove()
	if ending == "ignored hangup" {
		if !signal.Ignored(syscall.SIGHUP) {
			t.Error("SIGHUP is no longer ignored")
		}
		return
	}
	if err := syscall.Kill(os.Getpid(), map[string]syscall.Signal{"hangup": syscall.SIGHUP, "kill": syscall.SIGKILL}[ending]); err != nil {
		t.Fatal(err)
	}
	<-ctx.Done()
}
