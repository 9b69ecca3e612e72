package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/stela-db/stela/internal/registry"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const joinRetryInterval = 500 * time.Millisecond

// joinResponse is what a node tells an applicant, as JSON.
type joinResponse struct {
	Registry *registry.Registry `json:"registry,omitempty"`
	Error    string             `json:"error,omitempty"`
	Refused  bool               `json:"refused,omitempty"` // Another attempt would fail too.
}

// HandleJoin sets the function that admits a node to the cluster and returns a registry that lists it.
// An error that matches registry.ErrRefused stops the applicant. It must be called before Start.
func (n *Node) HandleJoin(admit func(context.Context, registry.Applicant) (*registry.Registry, error)) {
	n.admit = admit
}

func (n *Node) handleJoin(ctx context.Context, from transport.Peer, request []byte) []byte {
	var response joinResponse
	applicant := registry.Applicant{Node: from.Node, Incarnation: from.Incarnation}
	err := json.Unmarshal(request, &applicant)
	if err == nil && (n.admit == nil || !n.currentIdentity().isFormed()) {
		err = fmt.Errorf("node %d belongs to no cluster yet", n.config.Node)
	}
	if err == nil {
		response.Registry, err = n.admit(ctx, applicant)
	}
	if err != nil {
		response = joinResponse{Error: err.Error(), Refused: errors.Is(err, registry.ErrRefused)}
	}
	b, _ := json.Marshal(response) // It has only strings and numbers.
	return b
}

// runJoin applies to the configured addresses until a node admits this one. A node that is a member
// already applies as well, because it may have moved, or all its peers may have been replaced while it
// was down. It stops once it knows a leader.
func (n *Node) runJoin() {
	var loggedAt time.Time
	for first := true; first || n.Group(record.Metadata).Leader().Node < 0; first = false {
		err := n.tryJoin()
		switch {
		case err == nil:
			return
		case errors.Is(err, registry.ErrRefused):
			n.config.Fatal(fmt.Errorf("cannot join the cluster: %w", err))
			return
		case time.Since(loggedAt) > bootstrapLogInterval && n.ctx.Err() == nil:
			n.config.Logger.Warn("cannot join the cluster yet", "reason", err)
			loggedAt = time.Now()
		}
		if !pause(joinRetryInterval, n.ctx.Done()) {
			return
		}
	}
}

func (n *Node) tryJoin() error {
	var errs []error
	for _, address := range n.config.Join {
		switch err := n.applyAt(address); {
		case err == nil || errors.Is(err, registry.ErrRefused):
			return err
		case errors.Is(err, syscall.ECONNREFUSED):
			errs = append(errs, fmt.Errorf("%w; a single node accepts others only if it runs with --raft", err))
		case !errors.Is(err, transport.ErrSelf):
			errs = append(errs, fmt.Errorf("%s: %w", address, err))
		}
	}
	if len(errs) == 0 && !n.currentIdentity().isFormed() {
		return registry.Refuse("--join names only this node; start the first node of a cluster without it")
	}
	return errors.Join(errs...)
}

func (n *Node) applyAt(address string) error {
	request, _ := json.Marshal(registry.Applicant{Address: n.config.Peers[n.config.Node], Level: n.config.Level}) // It cannot fail.
	b, err := n.endpoint.Join(n.ctx, address, request)
	if errors.Is(err, transport.ErrOtherCluster) && !n.hasOtherVoters() { // Otherwise, the node at the address may be the wrong one.
		return registry.Refuse("%s has the data of another cluster than that of %s; pass a new directory, or leave out --join", n.config.Dir, address)
	}
	var response joinResponse
	if err == nil {
		err = json.Unmarshal(b, &response)
	}
	switch {
	case err != nil:
		return err
	case response.Refused:
		return registry.Refuse("%s", response.Error)
	case response.Registry == nil:
		return errors.New(response.Error)
	}
	n.OfferRegistry(response.Registry)
	return nil
}
