package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

// listenAsSystemd returns a socket for notifications, and a function that waits for the next one.
func listenAsSystemd(t *testing.T) (socket systemd, next func() string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "notify") //nolint:usetesting // The path of t.TempDir can be too long for a socket.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path := filepath.Join(dir, "socket")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return systemd(path), func() string {
		t.Helper()
		_ = conn.SetReadDeadline(time.Now().Add(testcluster.Timeout))
		message := make([]byte, 4096)
		n, err := conn.Read(message)
		if err != nil {
			t.Fatal(err)
		}
		return string(message[:n])
	}
}

func TestSystemdGetsChangesOfReadiness(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		alone, behind := errors.New("no majority"), errors.New("behind\nREADY=1")
		states := []error{alone, alone, behind, nil, nil, nil, nil, alone, nil}
		ready := func() error {
			state := states[0]
			if states = states[1:]; len(states) == 0 {
				cancel()
			}
			return state
		}
		var sent []string
		failures := 2
		notify := func(message string) error {
			if strings.HasPrefix(message, "READY=1") && failures > 0 {
				failures--
				return errors.New("the socket is full")
			}
			sent = append(sent, message)
			return nil
		}
		var log strings.Builder
		reportReadiness(ctx, ready, notify, slog.New(slog.NewTextHandler(&log, nil)))
		want := []string{
			"STATUS=not ready: no majority",
			"STATUS=not ready: behind READY=1",
			"READY=1\nSTATUS=ready",
			"STATUS=not ready: no majority",
			"READY=1\nSTATUS=ready",
		}
		if !slices.Equal(sent, want) {
			t.Errorf("sent %q, want %q", sent, want)
		}
		if strings.Count(log.String(), "the socket is full") != 1 {
			t.Errorf("want one warning, got %q", log.String())
		}
	})
}

func TestSystemdGetsTheResult(t *testing.T) {
	socket, next := listenAsSystemd(t)
	signalled, cancel := context.WithCancel(t.Context())
	cancel()
	// A node that is stopped before it is ready sends nothing, so the first message is the failure's.
	for _, c := range []struct {
		signalled bool
		result    error
		want      string
	}{
		{signalled: true},
		{result: errors.New("the disk is gone"), want: "STATUS=failed: the disk is gone"},
		{want: "READY=1\nSTATUS=stopped"},
	} {
		ctx := t.Context()
		if c.signalled {
			ctx = signalled
		}
		if err := socket.exit(ctx, c.result); !errors.Is(err, c.result) {
			t.Errorf("the result %v became %v", c.result, err)
		}
		if c.want == "" {
			continue
		}
		if got := next(); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestSystemdRunsThePackagedConfig(t *testing.T) {
	socket, next := listenAsSystemd(t)
	getenv := func(name string) (string, bool) { return string(socket), name == "NOTIFY_SOCKET" }
	ctx, stop := context.WithCancel(t.Context())
	status := make(chan int, 1)
	go func() {
		defer close(status)
		status <- run(ctx, &terminal{Out: t.Output(), Err: t.Output(), Getenv: getenv}, []string{
			"serve", "--config", "../../packaging/stela.yaml", "--data", t.TempDir(), "--kafka", "127.0.0.1:0", "--http", "127.0.0.1:0",
		})
	}()
	defer func() {
		stop()
		<-status
	}()
	await := func(want string) {
		t.Helper()
		for got := next(); got != want; got = next() {
			if !strings.HasPrefix(got, "STATUS=not ready: ") && got != "READY=1\nSTATUS=ready" {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
	await("READY=1\nSTATUS=ready")
	stop()
	await("STOPPING=1\nSTATUS=stopping")
	if got := <-status; got != 0 {
		t.Errorf("the exit status is %d", got)
	}
}
