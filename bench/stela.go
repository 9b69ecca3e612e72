package bench

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/process"
)

// systemStela is the name of Stela's system.
const systemStela = "stela"

// host is where all peers listen.
const host = "127.0.0.1"

// Stela runs nodes of Stela with their default settings.
type Stela struct {
	Path   string   // the binary
	Build  string   // its version, for the report
	Extra  []string // additional flags for "stela serve"
	Shards int      // of data; 0 for one per node, which is the default on separate machines
	Spread bool     // the leaders, as in a busy cluster
	TLS    bool     // for clients and between nodes

	Profiles string // the directory to which nodes write their profiles when they stop; "" for none
	Baseline bool   // an earlier commit, which is installed beside the other peers
}

func isStela(s System) bool {
	_, ok := s.(*Stela)
	return ok
}

// Name implements System.
func (s *Stela) Name() string {
	switch {
	case s.TLS:
		return systemStela + "-tls"
	case s.Spread:
		return peerSpread
	case s.Shards > 0:
		return fmt.Sprintf("%s-%d-shard", systemStela, s.Shards)
	case s.Baseline:
		return systemStela + "-baseline"
	}
	return systemStela
}

// Version implements System.
func (s *Stela) Version(context.Context) (string, error) {
	if !s.Baseline {
		return s.Build, nil
	}
	commit, err := os.ReadFile(s.Path + ".commit")
	if err != nil {
		return "", fmt.Errorf("the baseline is not installed (%s): %w", installPeers, err)
	}
	return strings.TrimSpace(string(commit)), nil
}

// Prepare implements System.
func (s *Stela) Prepare(_ context.Context, layout Layout) (*Cluster, error) {
	first, err := process.FreePorts(host, layout.Port, 3*layout.Nodes)
	if err != nil {
		return nil, err
	}
	address := func(kind, node int) string {
		return net.JoinHostPort(host, strconv.Itoa(first+kind*layout.Nodes+node-1))
	}
	cluster, scheme, extra := &Cluster{}, "http", s.Extra
	var client *http.Client
	if s.TLS {
		folder := filepath.Join(layout.Dir, "certs")
		if cluster.TLS, err = certificates(folder, layout.Nodes); err != nil {
			return nil, err
		}
		scheme, extra, client = "https", append([]string{"--certs", folder}, extra...), webClient(cluster.TLS)
	}
	for node := 1; node <= layout.Nodes; node++ {
		kafka, web := address(0, node), address(1, node)
		data := filepath.Join(layout.Dir, "node-"+strconv.Itoa(node))
		args := []string{"serve", "--node", strconv.Itoa(node), "--data", data, "--kafka", kafka, "--http", web}
		if g := layout.geography; g != nil {
			args = append(args, "-c", "broker.rack="+g.regions[node-1])
		}
		if layout.Nodes > 1 {
			peers := make([]string, layout.Nodes)
			for i := range peers {
				route, err := layout.geography.route(node, i+1, address(2, i+1))
				if err != nil {
					return nil, err
				}
				peers[i] = fmt.Sprintf("%d=%s", i+1, route)
			}
			args = append(args, "--peers", strings.Join(peers, ","), "--data-shards", strconv.Itoa(cmp.Or(s.Shards, layout.Nodes)))
		}
		if s.Spread {
			args = append(args, "--spread-leaders")
		}
		if s.Profiles != "" {
			name := filepath.Join(s.Profiles, "node-"+strconv.Itoa(node))
			args = append(args, "--cpu-profile", name+".cpu", "--block-profile", name+".block")
		}
		cluster.Nodes = append(cluster.Nodes, &Node{
			ID: int32(node), Data: data, Metrics: scheme + "://" + web + "/metrics", Web: client,
			Command: process.Config{Path: s.Path, Args: append(args, extra...)},
		})
		cluster.Brokers = append(cluster.Brokers, kafka)
		cluster.HTTP = append(cluster.HTTP, web)
	}
	return cluster, nil
}
