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
	"github.com/stela-db/stela/server"
)

// checkExposure refuses to start a node that other machines can reach without TLS or without a login.
func checkExposure(config server.Config) error {
	problem, flags := config.Exposure()
	if problem == "" {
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

// IsNewDirectory reports whether a directory has no data of a node.
func IsNewDirectory(folder string) bool {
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
