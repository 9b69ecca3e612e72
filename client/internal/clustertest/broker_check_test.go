package clustertest

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

// Each step moves the bootstrap address to a cluster or makes it refuse connections, and then dials another name.
func TestAdvertisedAddressesStayInTheCluster(t *testing.T) {
	clusters := map[string]string{"old": startNode(t).Brokers[0], "new": startNode(t).Brokers[0]}
	var bootstrap atomic.Value
	config := client.Config{Brokers: []string{"bootstrap:1"}, SameCluster: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		name, _, _ := net.SplitHostPort(address)
		if name == "bootstrap" {
			name = bootstrap.Load().(string)
		}
		if clusters[name] == "" {
			return nil, syscall.ECONNREFUSED
		}
		return new(net.Dialer).DialContext(ctx, network, clusters[name])
	}}
	k := must(kgo.NewClient(must(config.KafkaOptions())...))
	defer k.Close()
	dial := k.OptValue(kgo.Dialer).(func(context.Context, string, string) (net.Conn, error))
	for _, step := range []struct {
		what, bootstrap, address string
		want                     error
	}{
		{"a failover before the first check", "down", "old:1", nil},
		{"a mapped port", "old", "new:2", client.ErrForeignBroker},
		{"the end of its container", "down", "new:2", client.ErrForeignBroker},
		{"a restore", "new", "new:2", nil},
		{"a node from before the restore", "new", "old:3", client.ErrForeignBroker},
		{"a failover", "down", "new:4", nil},
	} {
		bootstrap.Store(step.bootstrap)
		conn, err := dial(t.Context(), "tcp", step.address)
		if err == nil {
			err = conn.Close()
		}
		if !errors.Is(err, step.want) {
			t.Errorf("%s: got %v, want %v", step.what, err, step.want)
		}
	}
}
