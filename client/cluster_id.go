package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrOtherCluster is wrapped by the error of a call that reached an HTTP address outside the cluster
// of Config.Brokers. The call had no effect.
var ErrOtherCluster = errors.New("the HTTP address and the brokers belong to different clusters")

// clusterHeader names the cluster that a request is for. Nodes of other clusters respond with 421.
const clusterHeader = "Stela-Cluster"

// checkTimeout is how long a check of the cluster waits for an address that may be down.
const checkTimeout = 3 * time.Second

// ClusterID returns the ID of the brokers' cluster. It asks them only once; Ping and TopicIDs refresh
// the ID.
func (c *Client) ClusterID(ctx context.Context) (string, error) {
	if id := c.clusterID.Load(); id != nil {
		return *id, nil
	}
	return c.fetchClusterID(ctx)
}

func (c *Client) fetchClusterID(ctx context.Context) (id string, err error) {
	// The shared clients retry when a node closes the connection, which would hide a missing login.
	err = c.config.askClusterIDs(ctx, c.config.Brokers, func(reported string) bool {
		id = reported
		return true
	})
	if err != nil {
		return "", fmt.Errorf("ask the brokers at %s for their cluster: %w", strings.Join(c.config.Brokers, ","), err)
	}
	c.clusterID.Store(&id)
	return id, nil
}

// askClusterIDs passes the ID that each broker reports to isFinal, until that returns true. Otherwise it
// returns the last broker's error, if any.
func (c Config) askClusterIDs(ctx context.Context, brokers []string, isFinal func(id string) bool, extra ...kgo.Opt) error {
	c.Brokers, c.SameCluster = brokers, false
	options, err := c.KafkaOptions()
	if err != nil {
		return err
	}
	k, err := kgo.NewClient(slices.Concat(options, extra, []kgo.Opt{kgo.DisableClientMetrics()})...)
	if err != nil {
		return fmt.Errorf("open kafka client: %w", err)
	}
	defer k.Close()
	// All brokers are asked at once, because a frozen one would use up the caller's time.
	seeds := k.SeedBrokers()
	ids, failures := make(chan string, len(seeds)), make([]error, len(seeds))
	for i, seed := range seeds {
		go func() { // ends when k is closed
			var id string
			id, failures[i] = askClusterID(ctx, seed)
			ids <- id
		}()
	}
	for range seeds {
		if id := <-ids; id != "" && isFinal(id) {
			return nil
		}
	}
	return failures[len(seeds)-1]
}

var errNotFormed = errors.New("the cluster has not formed yet")

func askClusterID(ctx context.Context, broker *kgo.Broker) (string, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return "", err
	}
	if response.ClusterID == nil || *response.ClusterID == "" {
		return "", errNotFormed
	}
	return *response.ClusterID, nil
}

// CheckCluster returns an error that wraps ErrOtherCluster if an HTTP address belongs to another
// cluster than the brokers. It skips addresses that do not respond.
func (c *Client) CheckCluster(ctx context.Context) error {
	id, err := c.fetchClusterID(ctx)
	if err != nil {
		return err
	}
	for _, address := range c.config.HTTP {
		asking, cancel := context.WithTimeout(ctx, checkTimeout)
		got, err := c.send(asking, address, id, func(ctx context.Context, base string) (*http.Request, error) {
			return http.NewRequestWithContext(ctx, http.MethodGet, base+"/health/live", nil)
		})
		cancel()
		if err == nil && got.status == http.StatusMisdirectedRequest {
			return fmt.Errorf("%s: %w", address, c.otherCluster())
		}
	}
	return nil
}

func (c *Client) otherCluster() error {
	return fmt.Errorf("%w (brokers %s)", ErrOtherCluster, strings.Join(c.config.Brokers, ","))
}

// sendToCluster sends a request once. With Config.SameCluster, only the brokers' cluster serves it.
func (c *Client) sendToCluster(ctx context.Context, address string, build requestBuilder) (httpResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.attemptLimit(ctx))
	defer cancel()
	if !c.config.SameCluster {
		return c.send(ctx, address, "", build)
	}
	// A remembered ID may be outdated, since recovery from a loss gives the cluster a new one.
	if id := c.clusterID.Load(); id != nil {
		if got, err := c.send(ctx, address, *id, build); got.status != http.StatusMisdirectedRequest {
			return got, err
		}
	}
	id, err := c.fetchClusterID(ctx)
	if err != nil {
		return httpResponse{}, err
	}
	got, err := c.send(ctx, address, id, build)
	if got.status == http.StatusMisdirectedRequest {
		return httpResponse{}, c.otherCluster()
	}
	return got, err
}
