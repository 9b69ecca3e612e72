package command

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/redact"
)

const (
	// DialTimeout bounds one attempt to reach a broker.
	DialTimeout = 3 * time.Second
	// ResponseTimeout bounds one request to a cluster.
	ResponseTimeout = 15 * time.Second
)

// ErrConnect is wrapped by the error of a connection that no broker has accepted.
var ErrConnect = errors.New("connect to a broker")

// Connect returns a Kafka client after one of the brokers has responded. The caller closes it.
func Connect(ctx context.Context, config client.Config, options ...kgo.Opt) (*kgo.Client, error) {
	cl, err := connect(ctx, config, options)
	if err != nil || len(cl.DiscoveredBrokers()) > 1 {
		return cl, err
	}
	// A node that reaches no peer names itself as the only broker, and the client would never ask another one.
	for len(config.Brokers) > 1 && ctx.Err() == nil {
		config.Brokers = config.Brokers[1:]
		if cluster, ok := probeFirst(ctx, config); ok && mayBelongTo(ctx, cl, cluster) {
			cl.Close()
			return connectTo(ctx, cluster, config, options)
		}
	}
	return cl, nil
}

// NewAdmin returns an administration client that gives brokers ResponseTimeout for each request.
func NewAdmin(cl *kgo.Client) *kadm.Client {
	adm := kadm.NewClient(cl)
	adm.SetTimeoutMillis(int32(ResponseTimeout.Milliseconds()))
	return adm
}

// connectTo is like connect, but fails if the broker that responds is in another cluster.
func connectTo(ctx context.Context, cluster string, config client.Config, options []kgo.Opt) (*kgo.Client, error) {
	cl, err := connect(ctx, config, options)
	if err != nil || mayBelongTo(ctx, cl, cluster) {
		return cl, err
	}
	cl.Close()
	return nil, WithHint(fmt.Errorf("no broker of cluster %s responds at %s", cluster, strings.Join(config.Brokers, ",")), "give the brokers of one cluster")
}

// probeFirst asks only the first broker, and not for long. If that has peers, it returns the id of their cluster.
func probeFirst(ctx context.Context, config client.Config) (cluster string, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	config.Brokers = config.Brokers[:1]
	probe, err := connect(ctx, config, nil) // no options: it must not join a consumer group
	if err != nil {
		return "", false
	}
	defer probe.Close()
	metadata, err := kadm.NewClient(probe).BrokerMetadata(ctx)
	return metadata.Cluster, err == nil && len(metadata.Brokers) > 1
}

// mayBelongTo reports whether a client's broker is in that cluster, or does not know its own yet.
func mayBelongTo(ctx context.Context, cl *kgo.Client, cluster string) bool {
	metadata, err := kadm.NewClient(cl).BrokerMetadata(ctx)
	return err == nil && (metadata.Cluster == "" || metadata.Cluster == cluster)
}

// connect asks the brokers in their order, until one responds.
func connect(ctx context.Context, config client.Config, options []kgo.Opt) (*kgo.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, ResponseTimeout)
	defer cancel()
	// A frozen node accepts the connection and would use up all the time, so the client goes on without it.
	for rest := config; len(config.Brokers) > 1 && len(rest.Brokers) > 0; rest.Brokers = rest.Brokers[1:] {
		attempt, cancel := context.WithTimeout(ctx, DialTimeout)
		cl, err := ping(attempt, rest, options)
		timedOut := attempt.Err() != nil
		cancel()
		if err == nil || !timedOut && len(rest.Brokers) == len(config.Brokers) {
			return cl, err
		}
	}
	// The only node that works may just be slow.
	return ping(ctx, config, options)
}

// ping returns a client once a broker has responded to it.
func ping(ctx context.Context, config client.Config, options []kgo.Opt) (*kgo.Client, error) {
	config.Dial, config.SameCluster = (&network.Dialer{Timeout: DialTimeout}).DialContext, true
	all, err := config.KafkaOptions()
	if err != nil {
		return nil, Usage(err)
	}
	cl, err := kgo.NewClient(append(append(all, kgo.MetadataMinAge(100*time.Millisecond)), options...)...)
	if err != nil {
		return nil, Usage(fmt.Errorf("create a client for %s: %w", strings.Join(config.Brokers, ","), err))
	}
	keepOpen := context.AfterFunc(ctx, cl.Close) // Ping ignores ctx while it waits for a handshake.
	if err = cl.Ping(ctx); !keepOpen() {
		err = ctx.Err()
	} else if err != nil {
		cl.Close()
	}
	if err != nil {
		err = redact.Error(err, secrets(ctx, config.Security)...)
		return nil, fmt.Errorf("%w at %s: %w", ErrConnect, strings.Join(config.Brokers, ","), err)
	}
	return cl, nil
}

// secrets returns what a broker has seen of a login, and may repeat when it rejects that. SCRAM sends no password.
func secrets(ctx context.Context, login client.Security) []string {
	switch {
	case login.Token != nil:
		token, _ := login.Token(ctx) // Without a token, there is nothing to hide.
		return []string{token}
	case login.Mechanism == client.Plain:
		return []string{login.Password}
	}
	return nil
}

// Compression returns the codec with a name. Its error begins with the setting that gave the name.
func Compression(setting, name string) (kgo.CompressionCodec, error) {
	codec, ok := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}[name]
	if !ok {
		return codec, Usagef("%s is %q; use none, gzip, snappy, lz4 or zstd", setting, name)
	}
	return codec, nil
}
