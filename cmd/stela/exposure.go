package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server"
)

// checkExposure refuses to start a node with a new data directory that other machines can reach without TLS or without a login. A node
// with data starts as it did before there was TLS, and logs a warning.
func (c *serve) checkExposure(config server.Config) error {
	reachable := strings.Join(reachableListeners(config), ", ")
	missing, flags := missingProtection(config)
	if c.insecure || reachable == "" || missing == "" {
		return nil
	}
	problem := fmt.Sprintf("other machines can reach %s, which does not require %s", reachable, missing)
	if !isNewDirectory(config.Data) {
		config.Logger.Warn(problem, "to_require", flags, "to_allow", "--insecure")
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

// missingProtection returns what a node does not require of everybody, and the flags for it; "" if it requires TLS and a login.
func missingProtection(config server.Config) (missing, flags string) {
	var things, needed []string
	if config.Certs == "" || cmp.Or(config.TLS, server.TLSRequired) != server.TLSRequired {
		things, needed = append(things, "TLS"), append(needed, "--tls required")
	}
	if config.Auth != server.AuthRequired {
		things, needed = append(things, "a login"), append(needed, "--auth required")
	}
	return strings.Join(things, " and "), strings.Join(needed, " ")
}

// reachableListeners returns the listeners that are not on loopback.
func reachableListeners(config server.Config) []string {
	var all []string
	add := func(kind, address string) {
		if !isLoopback(address) {
			all = append(all, kind+" "+address)
		}
	}
	for _, listener := range config.Kafka {
		add("kafka", listener.Bind)
	}
	add("http", config.HTTP)
	if address := config.ClusterAddress(); address != "" {
		add("raft", address)
	}
	return all
}

// isLoopback reports whether only this machine can reach an address. Of names it knows only localhost.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}

// isNewDirectory reports whether no node has started with a data directory yet.
func isNewDirectory(folder string) bool {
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
