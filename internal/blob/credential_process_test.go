package blob_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
)

// namedPipe returns the path of a pipe whose readers block until the test ends.
func namedPipe(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "pipe")
	succeed(t, syscall.Mkfifo(path, 0o600))
	pipe, err := os.OpenFile(path, os.O_RDWR, 0)
	succeed(t, err)
	t.Cleanup(func() { pipe.Close() })
	return path
}

// startGet begins a read, and returns a function that waits for its error.
func startGet(ctx context.Context, t *testing.T, store blob.Store) func() error {
	done := make(chan error, 1)
	go func() {
		_, err := store.Get(ctx, "key", nil)
		done <- err
	}()
	return func() error {
		t.Helper()
		select {
		case err := <-done:
			return err
		case <-time.After(30 * time.Second):
			t.Fatal("the request hangs")
			return nil
		}
	}
}

func TestCredentialProcessThatLeavesAChild(t *testing.T) {
	script := writeFile(t, fmt.Sprintf("exec 3<%s; cat <&3 & echo '%s}'", namedPipe(t), plantedJSON))
	store := openLocal(t, account(t, "[default]\ncredential_process = sh "+script, "AWS_ENDPOINT_URL="+listen(t, cloud)))
	succeed(t, startGet(t.Context(), t, store)())
}

func TestCredentialProcessThatHangs(t *testing.T) {
	script, started := writeFile(t, "echo '"+plantedJSON+"}'"), namedPipe(t)
	store := openLocal(t, account(t, "[default]\ncredential_process = sh "+script, "AWS_ENDPOINT_URL="+listen(t, cloud)))
	succeed(t, startGet(t.Context(), t, store)())

	hang := fmt.Sprintf("exec 3<%s; (echo >%s; cat <&3) | cat", namedPipe(t), started)
	succeed(t, os.WriteFile(script, []byte(hang), 0o600))
	blob.RenewKeysNow(store)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	renewal := startGet(ctx, t, store)
	signal, err := os.Open(started)
	succeed(t, err)
	defer signal.Close()
	_, err = signal.Read(make([]byte, 1))
	succeed(t, err)

	succeed(t, startGet(t.Context(), t, store)()) // The first keys are still valid.
	cancel()
	if err := renewal(); !errors.Is(err, context.Canceled) {
		t.Errorf("the renewal ends with %v", err)
	}

	ctx, cancel = context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := blob.RunCredentialProcess(ctx, hang); !strings.Contains(fmt.Sprint(err), "has not finished in time") {
		t.Errorf("a timeout gives %v", err)
	}
}
