package bench

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/process"
)

// restateConfig is a node's configuration. Two copies of a record are a majority of three nodes, and there are as
// many partitions as Stela has shards.
const restateConfig = `node-name = "node-%[1]d"
force-node-id = %[1]d
base-dir = %[2]q
auto-provision = %[3]t
default-replication = %[4]d
default-num-partitions = %[5]d
disable-telemetry = true
log-filter = "warn"
log-format = "compact"
log-disable-ansi-codes = true
listen-mode = "tcp"
bind-address = %[6]q
advertised-address = "http://%[6]s"
admin.bind-address = %[7]q
ingress.bind-address = %[8]q
metadata-client.addresses = [%[9]s]
`

// Restate is a cluster of restate-server. It has no Kafka protocol, and runs only KindSaga.
type Restate struct {
	Dir string // where it is installed, with the files version, restate-server and restate-saga
}

// Name implements System.
func (*Restate) Name() string { return peerRestate }

// Version implements System.
func (r *Restate) Version(context.Context) (string, error) {
	version, err := os.ReadFile(filepath.Join(r.Dir, "version"))
	if err != nil {
		return "", fmt.Errorf("restate is not installed (%s): %w", installPeers, err)
	}
	return strings.TrimSpace(string(version)), nil
}

// Prepare implements System.
func (r *Restate) Prepare(_ context.Context, layout Layout) (*Cluster, error) {
	first, err := process.FreePorts(host, layout.Port, 3*layout.Nodes)
	if err != nil {
		return nil, err
	}
	address := func(kind, node int) string {
		return net.JoinHostPort(host, strconv.Itoa(first+kind*layout.Nodes+node-1))
	}
	var peers []string
	for node := 1; node <= layout.Nodes; node++ {
		peers = append(peers, strconv.Quote("http://"+address(0, node)))
	}
	cluster := &Cluster{admin: address(1, 1)}
	for node := 1; node <= layout.Nodes; node++ {
		data := filepath.Join(layout.Dir, "node-"+strconv.Itoa(node))
		config := fmt.Sprintf(restateConfig, node, data, node == 1, layout.Nodes/2+1, layout.Nodes,
			address(0, node), address(1, node), address(2, node), strings.Join(peers, ", "))
		if err := os.WriteFile(data+".toml", []byte(config), 0o644); err != nil {
			return nil, fmt.Errorf("write a node's configuration: %w", err)
		}
		cluster.Nodes = append(cluster.Nodes, &Node{ID: int32(node), Data: data, Command: process.Config{
			Path: filepath.Join(r.Dir, "restate-server"), Args: []string{"--config-file", data + ".toml", "--no-logo"},
			Env: []string{}, // The user's variables could override the addresses or turn telemetry on.
		}})
		cluster.HTTP = append(cluster.HTTP, address(2, node))
	}
	return cluster, nil
}

func (r *Restate) shopProgram() (string, error) { return filepath.Join(r.Dir, "restate-saga"), nil }

func (*Restate) startSaga(ctx context.Context, s *shop, provider string) (string, error) {
	address := roleAddress(s.port, "gateway")
	if err := s.startApplication(provider, address); err != nil {
		return "", err
	}
	admin := "http://" + s.cluster.admin
	return "http://" + s.cluster.HTTP[0] + "/orders/%s/place/send", s.await(ctx, func() error {
		// The query fails until every partition runs.
		if err := s.post(ctx, admin+"/query", "", map[string]string{"query": "select count(*) from state"}); err != nil {
			return err
		}
		return s.post(ctx, admin+"/deployments", "", map[string]string{"uri": "http://" + address})
	})
}
