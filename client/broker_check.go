package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ErrForeignBroker is wrapped by the error of a connection to an advertised address at which a node of
// another cluster than that of Config.Brokers listens. The client has sent that node no other request
// than the one for its cluster's ID.
var ErrForeignBroker = errors.New("a node of another cluster listens there")

// brokerCheckAge is how long the check of an address counts. A client opens several connections to each broker.
const brokerCheckAge = 10 * time.Second

// A brokerCheck keeps Kafka clients in the cluster of their bootstrap addresses. A container that publishes
// its port under another number still advertises the original one, where another cluster may listen.
//
// The reference is what the bootstrap addresses report now, because a restore or a take-over changes the ID.
type brokerCheck struct {
	config Config // with its defaults

	mu       sync.Mutex           // guards the fields below
	checked  map[string]time.Time // when each advertised address last passed
	accepted string               // the cluster that last passed
	rejected string               // the cluster that last failed, unless it has passed since
}

func newBrokerCheck(config Config) *brokerCheck {
	return &brokerCheck{config: config.withDefaults(), checked: map[string]time.Time{}}
}

// dial opens a connection to a bootstrap address, or to another node of the same cluster.
func (b *brokerCheck) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := b.config.dial(ctx, network, address)
	if err != nil || slices.Contains(b.config.Brokers, address) {
		return conn, err
	}
	if err := b.check(ctx, address); err != nil {
		_ = conn.Close() // Nothing has been sent.
		return nil, err
	}
	return conn, nil
}

func (b *brokerCheck) check(ctx context.Context, address string) error {
	b.mu.Lock()
	checked, accepted, rejected := b.checked[address], b.accepted, b.rejected
	b.mu.Unlock()
	if time.Since(checked) < brokerCheckAge {
		return nil
	}
	// The question needs a connection of its own, since a broker may require a login first.
	var id string
	err := b.config.askClusterIDs(ctx, []string{address}, func(reported string) bool {
		id = reported
		return true
	}, kgo.AlwaysRetryEOF())
	if errors.Is(err, errNotFormed) {
		return nil
	}
	if err != nil {
		return err
	}
	passes := id == accepted
	if !passes {
		// If no bootstrap address responds, the client may be failing over, and only an earlier verdict stops it.
		passes = id != rejected
		asking, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		_ = b.config.askClusterIDs(asking, b.config.Brokers, func(reported string) bool {
			passes = reported == id
			return passes
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !passes {
		b.rejected = id
		return fmt.Errorf("the cluster at %s advertises %s, but %w; advertise an address that clients can reach: stela serve --kafka LISTEN-ADDRESS,ADVERTISED-ADDRESS",
			strings.Join(b.config.Brokers, ","), address, ErrForeignBroker)
	}
	if b.rejected == id {
		b.rejected = ""
	}
	b.checked[address], b.accepted = time.Now(), id
	return nil
}
