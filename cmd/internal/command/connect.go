package command

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

const (
	// DialTimeout bounds one attempt to reach a broker.
	DialTimeout = 3 * time.Second
	// ResponseTimeout bounds one request to a cluster.
	ResponseTimeout = 15 * time.Second
)

// Connect returns a Kafka client after one of the brokers has responded. The caller closes it.
func Connect(ctx context.Context, config client.Config, options ...kgo.Opt) (*kgo.Client, error) {
	cl, err := connect(ctx, config, options)
	if err != nil || knowsPeers(cl) {
		return cl, err
	}
	// A node that reaches no peer names itself as the only broker, and the client would never ask another one.
	for len(config.Brokers) > 1 {
		config.Brokers = config.Brokers[1:]
		if firstKnowsPeers(ctx, config) || ctx.Err() != nil {
			cl.Close()
			return connect(ctx, config, options)
		}
	}
	return cl, nil
}

// firstKnowsPeers asks only the first broker, and not for long.
func firstKnowsPeers(ctx context.Context, config client.Config) bool {
	ctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	config.Brokers = config.Brokers[:1]
	probe, err := connect(ctx, config, nil) // no options: it must not join a consumer group
	if err != nil {
		return false
	}
	defer probe.Close()
	return knowsPeers(probe)
}

func knowsPeers(cl *kgo.Client) bool { return len(cl.DiscoveredBrokers()) > 1 }

// connect asks the brokers in their order, until one responds.
func connect(ctx context.Context, config client.Config, options []kgo.Opt) (*kgo.Client, error) {
	config.Dial = (&net.Dialer{Timeout: DialTimeout}).DialContext
	all, err := config.KafkaOptions()
	if err != nil {
		return nil, Usage(err)
	}
	cl, err := kgo.NewClient(append(append(all, kgo.MetadataMinAge(100*time.Millisecond)), options...)...)
	if err != nil {
		return nil, Usage(fmt.Errorf("create a client for %s: %w", strings.Join(config.Brokers, ","), err))
	}
	ctx, cancel := context.WithTimeout(ctx, ResponseTimeout)
	defer cancel()
	if err := cl.Ping(ctx); err != nil {
		cl.Close()
		return nil, fmt.Errorf("connect to a broker at %s: %w", strings.Join(config.Brokers, ","), err)
	}
	return cl, nil
}
