package server

import (
	"bytes"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestFilesArePrivate(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	root := filepath.Join(t.TempDir(), "stela")
	logged := &bytes.Buffer{}
	config := onDisk(nil, network.NewPipes()) // The disk is the operating system's.
	config.Data, config.Certs = filepath.Join(root, "data"), filepath.Join(root, "certs")
	config.Logger = slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
	run := func() {
		bubble.Test(t, func(t *testing.T) {
			config.Network = network.NewPipes().Host("n1")
			if _, err := certs.Create(config.Certs, certs.Set{Nodes: map[int32][]string{1: {"n1"}}}); err != nil {
				t.Fatal(err)
			}
			closeNode(t, open(t, config))
		})
	}
	run()
	err := filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().Perm()&0o077 != 0 && info.Name() != "ca.pem" {
			t.Errorf("%s has mode %s", name, info.Mode())
		}
		return err
	})
	if err != nil || strings.Contains(logged.String(), "chmod") {
		t.Errorf("%v, logged: %s", err, logged)
	}

	exposed := []string{config.Data, filepath.Join(config.Certs, "ca.key")}
	for _, name := range exposed {
		if err := os.Chmod(name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	run()
	for _, name := range exposed {
		if !strings.Contains(logged.String(), "="+name+"\n") {
			t.Errorf("no warning about %s: %s", name, logged)
		}
	}
}
