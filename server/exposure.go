package server

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/stela-db/stela/internal/network"
)

// checkSafety rejects the settings with which strangers could use a node. A Network of the caller's own
// has no addresses that other machines reach.
func (c Config) checkSafety() error {
	if problem, _ := c.withDefaults().Exposure(); problem != "" && c.Network.Listen == nil {
		return fmt.Errorf("%s; set Config.Certs and Config.Auth, or Config.Insecure to let everybody do everything", problem)
	}
	return c.CheckTokenScope()
}

// Exposure says how other machines could use a node without TLS or without a login, and which flags of
// 'stela serve' prevent that. Both are empty if they cannot, or with Insecure. New rejects such a node.
func (c Config) Exposure() (problem, flags string) {
	reachable := strings.Join(reachableListeners(c), ", ")
	missing, flags := missingProtection(c)
	if c.Insecure || reachable == "" || missing == "" {
		return "", ""
	}
	return fmt.Sprintf("other machines can reach %s, which does not require %s", reachable, missing), flags
}

// missingProtection returns what a node does not require of everybody, and the flags for it; "" if it requires TLS and a login.
func missingProtection(config Config) (missing, flags string) {
	var things, needed []string
	if config.Certs == "" || cmp.Or(config.TLS, TLSRequired) != TLSRequired {
		things, needed = append(things, "TLS"), append(needed, "--tls required")
	}
	if config.Auth != AuthRequired {
		things, needed = append(things, "a login"), append(needed, "--auth required")
	}
	return strings.Join(things, " and "), strings.Join(needed, " ")
}

// reachableListeners returns the listeners that are not on loopback.
func reachableListeners(config Config) []string {
	var all []string
	add := func(kind, address string) {
		if !network.IsLoopback(address) {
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
