package servecmd

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/server"
)

// checkExposure refuses to start a node that other machines can reach without TLS or without a login.
func checkExposure(config server.Config) error {
	problem, flags := config.Exposure()
	if problem == "" || isExempt(config.Data) {
		return nil
	}
	advice := "add " + flags
	switch {
	case config.Certs != "":
	case len(config.Peers) > 0 || len(config.Join) > 0:
		advice = certAdvice(config, "") + ", copy the files as it says, and add --certs certs --auth required"
	default:
		advice = "add --secure, which sets up both"
	}
	return command.WithHint(errors.New(problem), "%s; or add --insecure to let everybody do everything", advice)
}

// isExempt reports whether a release before 0.7.0 has created a data directory. Its node may have always run
// with unsafe settings, so it only logs a warning about them, and an upgrade does not stop it.
func isExempt(folder string) bool {
	_, err := os.Stat(filepath.Join(folder, server.CheckedFile))
	return errors.Is(err, fs.ErrNotExist) && !IsNewDirectory(folder)
}

// markChecked keeps a new data directory from becoming exempt. It must precede the node's first start.
func markChecked(folder string) error {
	if !IsNewDirectory(folder) {
		return nil
	}
	private.AdoptEmpty(folder) // With the mark, it is no longer empty.
	if err := os.MkdirAll(folder, private.DirMode); err != nil {
		return err
	}
	// The node syncs the directory when it stores its identity.
	return os.WriteFile(filepath.Join(folder, server.CheckedFile), nil, private.FileMode)
}

// IsNewDirectory reports whether no node has started with a data directory yet.
func IsNewDirectory(folder string) bool {
	if _, err := os.Stat(filepath.Join(folder, server.RestoredFile)); err == nil {
		return true
	}
	for _, copied := range []string{"identity", filepath.Join("raft", "identity")} {
		if _, err := os.Stat(filepath.Join(folder, copied)); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	return true
}

// certAdvice returns the command that creates the certificates of a cluster, followed by where, or that
// of a node that joins one.
func certAdvice(config server.Config, where string) string {
	if len(config.Join) > 0 {
		return fmt.Sprintf("run 'stela cert --node %d=HOST' where the cluster's certificates were created", config.Node)
	}
	peers := config.Peers
	var nodes []string
	for _, node := range slices.Sorted(maps.Keys(peers)) {
		host, _, _ := net.SplitHostPort(peers[node])
		nodes = append(nodes, fmt.Sprintf("--node %d=%s", node, host))
	}
	return "run 'stela cert " + strings.Join(nodes, " ") + "'" + where
}
