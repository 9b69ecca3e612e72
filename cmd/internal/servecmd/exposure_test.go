package servecmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/server"
)

// TestExposure checks which nodes may start. None of them does: the check comes before the first listener.
func TestExposure(t *testing.T) {
	kafka := func(address string) []server.Listener {
		return []server.Listener{{Bind: "127.0.0.1:9092"}, {Name: "b", Bind: address}}
	}
	peers := map[int32]string{1: "a:33145", 2: "b:33145", 3: "c:33145"}
	local := map[int32]string{1: "localhost:1", 2: "127.0.0.1:2"}
	for _, test := range []struct {
		name     string
		config   server.Config
		insecure bool
		want     []string // in the refusal; none: it may start
	}{
		{name: "loopback", config: server.Config{Kafka: kafka("localhost:1"), HTTP: "[::1]:1", Peers: local}},
		{name: "kafka", config: server.Config{Kafka: kafka("0.0.0.0:9092")}, want: []string{"kafka 0.0.0.0:9092", "TLS and a login", "add --secure", "--insecure"}},
		{name: "http", config: server.Config{HTTP: ":9644"}, want: []string{"http :9644", "add --secure"}},
		{name: "between nodes", config: server.Config{Peers: peers}, want: []string{"raft a:33145", "stela cert --node 1=a --node 2=b --node 3=c", "--certs certs --auth required"}},
		{name: "raft", config: server.Config{Peers: local, Cluster: "10.0.0.1:1"}, want: []string{"raft 10.0.0.1:1"}},
		{name: "without a login", config: server.Config{HTTP: "10.0.0.1:1", Certs: "c"}, want: []string{"does not require a login", "add --auth required"}},
		{name: "optional", config: server.Config{HTTP: "10.0.0.1:1", Certs: "c", TLS: server.TLSOptional, Auth: server.AuthOptional}, want: []string{"--tls required --auth required"}},
		{name: "TLS off", config: server.Config{HTTP: "10.0.0.1:1", Certs: "c", TLS: server.TLSOff, Auth: server.AuthRequired}, want: []string{"does not require TLS", "--tls required"}},
		{name: "secured", config: server.Config{HTTP: "10.0.0.1:1", Certs: "c", Auth: server.AuthRequired}},
		{name: "allowed", config: server.Config{HTTP: "10.0.0.1:1"}, insecure: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			config := test.config
			config.Node, config.Data = 1, t.TempDir()
			config.Insecure = test.insecure
			if config.HTTP == "" {
				config.HTTP = server.DefaultHTTPAddress
			}
			err := checkExposure(config)
			if (err != nil) != (test.want != nil) {
				t.Fatalf("a new folder: %v", err)
			}
			for _, want := range test.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q does not say %q", err, want)
				}
			}
			if err := os.WriteFile(filepath.Join(config.Data, "identity"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			if err := checkExposure(config); (err != nil) != (test.want != nil) {
				t.Errorf("a folder with data: %v", err)
			}
		})
	}
}
