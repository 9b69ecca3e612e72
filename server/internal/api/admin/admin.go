// Package admin answers an operator's questions about the whole cluster on any node: its health, its
// consumer groups and its open transactions. It also resets offsets and deletes groups.
//
// Kafka's clients ask each coordinator themselves. An HTTP client talks to one node, so this package
// asks the other nodes for it. It checks no permissions; the front end does. Its errors wrap those of
// internal/apierr and server/internal/coordination/group, and all methods may be called concurrently.
package admin

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/cluster/membership"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// coordinatorTimeout bounds the search for a coordinator. It is long enough for an election.
const coordinatorTimeout = 5 * time.Second

// Config is what an Admin needs from its node.
type Config struct {
	Broker     *broker.Broker
	Transport  rpc.Transport
	Setup      Setup
	Heartbeat  time.Duration // the heartbeat timeout that the node runs with
	Metrics    *metrics.Registry
	Version    string
	Unrepaired func() int // the number of damaged places in the log that are not repaired yet
	Nodes      func() []membership.NodeStatus
	Backup     func() (age time.Duration, problem, doubt string) // of the continuous backup; zeros without one
	// BackupSettings asks a node for those of its continuous backup. It returns zeros for what it cannot find out.
	BackupSettings func(context.Context, rpc.Transport, int32) (location string, retention time.Duration)
	TierLocation   string // as blob.Canonical spells it; "" without a tier
	// Certificate returns the first certificate of the node's chain to expire, or nil without TLS.
	Certificate func() *x509.Certificate
	// StuckQueues returns the queues that cannot store their dead letters in the partitions that the node leads.
	StuckQueues func() []string
}

// An Admin serves operators.
type Admin struct {
	config Config
	broker *broker.Broker
}

// New returns an Admin that also answers the other nodes. It must be called before the transport starts.
func New(config Config) *Admin {
	a := &Admin{config: config, broker: config.Broker}
	rpc.Handle(config.Transport, kinds.CallNodeReport, a.handleReport)
	rpc.Handle(config.Transport, kinds.CallInspectGroups, a.asCoordinator(handleInspect))
	rpc.Handle(config.Transport, kinds.CallSetOffsets, a.asCoordinator(a.handleSetOffsets))
	rpc.Handle(config.Transport, kinds.CallDeleteGroup, a.asCoordinator(handleDeleteGroup))
	rpc.Handle(config.Transport, kinds.CallOpenTransactions, a.asCoordinator(handleTransactions))
	return a
}

// askCoordinator sends a request to a shard's leader, which may be this node. On the wire, the
// number of the shard precedes the request.
func (a *Admin) askCoordinator(ctx context.Context, shard broker.CoordinatorShard, kind uint8, request rpc.Writer) (response *rpc.Reader, err error) {
	if err := a.broker.CheckQuorum(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.broker.Stretch(coordinatorTimeout))
	defer cancel()
	var message rpc.Writer
	message.Int(int64(shard.ID()))
	message.Rest(request)
	readOnly := kind == kinds.CallInspectGroups || kind == kinds.CallOpenTransactions
	err = rpc.CallLeader(ctx, shard, readOnly, func(node int32) (err error) {
		response, err = rpc.Call(ctx, a.config.Transport, node, kind, message)
		return err
	})
	if readOnly && errors.Is(err, apierr.ErrTimedOut) { // No outcome can be unknown.
		return nil, fmt.Errorf("the leader of shard %d does not respond: %w", shard.ID(), apierr.ErrLeaderNotAvailable)
	}
	return response, err
}

// asCoordinator returns the handler of a request that askCoordinator sends.
func (a *Admin) asCoordinator(handle func(context.Context, broker.CoordinatorShard, *rpc.Reader, *rpc.Writer) error) rpc.Handler {
	return func(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
		number := r.Int()
		shards, err := a.broker.CoordinatorShards()
		switch {
		case err != nil:
		case number < 1 || number > int64(len(shards)):
			err = errMalformed
		default:
			err = handle(ctx, shards[number-1], r, w)
		}
		if errors.Is(err, apierr.ErrNotCoordinator) || errors.Is(err, apierr.ErrCoordinatorLoading) {
			return apierr.ErrNotLeader // The caller tries again after this error.
		}
		return err
	}
}

var errMalformed = fmt.Errorf("malformed message from another node: %w", apierr.ErrInvalidRequest)

// checkMessage returns an error if what was read of a message was malformed.
func checkMessage(r *rpc.Reader) error {
	if r.Invalid {
		return errMalformed
	}
	return nil
}

func writeTexts(w *rpc.Writer, texts ...string) {
	for _, text := range texts {
		w.Bytes([]byte(text))
	}
}

func readText(r *rpc.Reader) string { return string(r.Bytes()) }
