package benchcmd

import (
	"github.com/spf13/cobra"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// benchFolder is the default directory for results.
const benchFolder = "stela-bench"

// New returns the command 'stela bench'.
func New(g *cli.Globals) *cobra.Command {
	cmd := cli.NewParent("bench", "Compare this build with Kafka, NATS, PostgreSQL, RabbitMQ and Restate",
		newBenchRun(g), newBenchList(g), newBenchReport(g), newBenchMatrix(g))
	cmd.Long = `Compare this build with Kafka, NATS, PostgreSQL, RabbitMQ and Restate: the
same workloads, the same client, the same machine, in turn. 'make bench-peers'
installs the peers.`
	cmd.Example = `  stela bench list
  stela bench run bulk no-linger --peers stela,kafka,kafka-sync
  stela bench report`
	return cmd
}

// benchPeers returns all peers in the order in which they take turns.
func benchPeers() []*bench.Peer {
	info := cli.CurrentVersion()
	stela := bench.Stela{Build: info.Version + " " + info.Commit, Extra: []string{
		// Free the space of deleted topics at once, so that the disk needs room for one run only.
		"--retention-check", "2s", "--auto-create=false", "--log-level", "warn",
	}}
	secured := stela
	secured.TLS = true
	spread := stela
	spread.Spread = true
	oneShard := stela
	oneShard.Shards = 1
	baseline := stela
	baseline.Baseline, baseline.Path = true, bench.Baseline()
	return append([]*bench.Peer{
		{Name: "stela", Durability: "synced by a majority", System: &stela},
		{Name: "stela-1-shard", Durability: "synced by a majority", System: &oneShard},
		{Name: "stela-spread", Durability: "synced by a majority", System: &spread},
		{Name: "stela-tls", Durability: "synced by a majority, with TLS", System: &secured, Workloads: bench.TLSWorkloads()},
		{Name: "stela-baseline", Durability: "synced by a majority", System: &baseline, Workloads: bench.BaselineWorkloads()},
	}, bench.OtherPeers(bench.PeersDir())...)
}

// benchPeersNamed returns the peers with these names, or all peers for "all".
func benchPeersNamed(names []string) ([]*bench.Peer, error) {
	known := benchPeers()
	var chosen []*bench.Peer
	var all []string
	for _, peer := range known {
		all = append(all, peer.Name)
		for _, name := range names {
			if name == peer.Name || name == "all" {
				chosen = append(chosen, peer)
				break
			}
		}
	}
	for _, name := range names {
		found := name == "all"
		for _, peer := range known {
			found = found || name == peer.Name
		}
		if !found {
			return nil, command.Usagef("--peers: no peer %q; did you mean %q?", name, command.Nearest(name, all))
		}
	}
	return chosen, nil
}

func newBenchList(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List workloads and peers",
		Example: "  stela bench list",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			workloads := &command.Table{Header: []string{"WORKLOAD", "ALIAS", "WHAT IT DOES"}}
			for _, config := range bench.Workloads() {
				workloads.Add(config.Name, config.ID, config.Title)
			}
			peers := &command.Table{Header: []string{"PEER", "AN ACKNOWLEDGED RECORD IS", "VERSION"}}
			listed := struct {
				Workloads []bench.Config   `json:"workloads"`
				Peers     []bench.PeerInfo `json:"peers"`
			}{Workloads: bench.Workloads()}
			for _, peer := range benchPeers() {
				info := bench.PeerInfo{Name: peer.Name, Durability: peer.Durability}
				version, err := peer.Version(cmd.Context())
				if err != nil {
					info.Missing = command.OneLine(err.Error())
					version = "none: " + info.Missing
				} else {
					info.Version = version
				}
				listed.Peers = append(listed.Peers, info)
				peers.Add(peer.Name, peer.Durability, version)
			}
			return g.Print(listed, workloads, peers)
		},
	}
}
