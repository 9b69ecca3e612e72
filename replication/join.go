package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const joinRetryInterval = 500 * time.Millisecond

// joinRequest is an application, or a greeting if the applicant has no address. It is sent as JSON.
type joinRequest struct {
	members.Applicant
	Process   process `json:"process"`
	IsNew     bool    `json:"isNew,omitempty"`     // The sender belongs to no cluster yet.
	ListensAt string  `json:"listensAt,omitempty"` // in a greeting, if the sender may have moved
}

// joinResponse is what a node tells an applicant, as JSON.
type joinResponse struct {
	Registry  *members.Registry `json:"registry,omitempty"`
	Error     string            `json:"error,omitempty"`
	Refused   bool              `json:"refused,omitempty"`   // Another attempt would fail too.
	Retired   bool              `json:"retired,omitempty"`   // The reason is that the applicant was removed.
	RunsAt    string            `json:"runsAt,omitempty"`    // where another process has the sender's incarnation
	Location  location          `json:"location,omitzero"`   // of the node that responds to a greeting
	Unreached bool              `json:"unreached,omitempty"` // That node has no connection to the sender.
	Moved     []location        `json:"moved,omitempty"`     // the members that it has found at new addresses

	Leaderless bool   `json:"leaderless,omitempty"` // The node knows no leader of the metadata.
	Successor  string `json:"successor,omitempty"`  // the node's cluster, if that has taken over from the sender's
}

// HandleJoin sets the function that admits a node to the cluster and returns a registry that lists it.
// An error that matches members.ErrRefused stops the applicant. It must be called before Start.
func (d *Discovery) HandleJoin(admit func(context.Context, members.Applicant) (*members.Registry, error)) {
	d.admit = admit
}

func (d *Discovery) handleJoin(ctx context.Context, from transport.Peer, message []byte) []byte {
	response := joinResponse{Leaderless: d.groups.Group(record.Metadata).Leader().Node < 0}
	request := joinRequest{Node: from.Node, Incarnation: from.Incarnation}
	err := json.Unmarshal(message, &request)
	if err == nil && request.IsNew {
		err = checkSafeguards(request.Process, d.process, d.self.Node)
	}
	switch {
	case err != nil:
	case d.admit == nil || !d.identity().isFormed():
		err = fmt.Errorf("node %d belongs to no cluster yet", d.self.Node)
	case d.isOtherProcess(ctx, from, request.Process):
		response.RunsAt = d.roster.Addresses()[from.Node]
		err = runsAlready(from.Node, response.RunsAt)
	case request.Address == "":
		d.learnLocation(location{from, request.ListensAt})
		response.Location, response.Unreached = location{d.self, d.roster.ownAddress()}, !d.isConnectedWith(from.Node)
		if request.ListensAt != "" { // Otherwise the sender may be a copy, which must keep to its own flags.
			response.Moved = d.roster.movedPeers()
		}
	default:
		response.Registry, err = d.admit(ctx, request.Applicant)
	}
	if err != nil {
		response.Registry, response.Error, response.Refused = nil, err.Error(), errors.Is(err, members.ErrRefused)
		response.Retired = errors.Is(err, members.ErrRetired)
	}
	b, _ := json.Marshal(response) // It has only strings and numbers.
	return b
}

// runJoin applies to the configured addresses until a node admits this one. A node that is a member
// already applies as well, because it may have moved, or all its peers may have been replaced while it
// was down. It stops once it knows a leader.
func (d *Discovery) runJoin() {
	var loggedAt time.Time
	for first := true; first || d.groups.Group(record.Metadata).Leader().Node < 0; first = false {
		err := d.tryJoin()
		switch {
		case err == nil:
			return
		case errors.Is(err, members.ErrRefused):
			d.exit(fmt.Errorf("cannot join the cluster: %w", err))
			return
		case time.Since(loggedAt) > bootstrapLogInterval && d.ctx.Err() == nil:
			d.logger.Warn("cannot join the cluster yet", "reason", err)
			loggedAt = time.Now()
		}
		if !pause(joinRetryInterval, d.ctx.Done()) {
			return
		}
	}
}

func (d *Discovery) tryJoin() error {
	var errs []error
	for _, address := range d.roster.joinAt {
		if address == d.roster.ownAddress() { // The listener would warn of a second node with this directory.
			continue
		}
		switch err := d.applyAt(address); {
		case err == nil || errors.Is(err, members.ErrRefused):
			return err
		case errors.Is(err, syscall.ECONNREFUSED):
			errs = append(errs, fmt.Errorf("%w; a single node accepts others only if it runs with --raft", err))
		case !errors.Is(err, transport.ErrSelf):
			errs = append(errs, fmt.Errorf("%s: %w", address, err))
		}
	}
	if len(errs) == 0 && !d.identity().isFormed() {
		return members.Refuse("--join names only this node; start the first node of a cluster without it")
	}
	return errors.Join(errs...)
}

func (d *Discovery) requestAt(ctx context.Context, address string, request joinRequest) (response joinResponse, err error) {
	message, _ := json.Marshal(request) // It cannot fail.
	b, cluster, err := d.endpoint.Join(ctx, address, message)
	if errors.Is(err, transport.ErrOtherCluster) && d.roster.hasSuperseded(cluster) { // That node is the one that has to stop.
		return response, errors.New("the node there belongs to the cluster that this one has taken over from")
	}
	if errors.Is(err, transport.ErrOtherCluster) && !d.roster.hasOtherVoters() { // Otherwise, the node at the address may be the wrong one.
		err = members.Refuse("%s has the data of another cluster than that of %s; to keep this data, leave out --join; "+
			"to join that cluster, pass an empty directory", d.dir, address)
	}
	if err == nil {
		err = json.Unmarshal(b, &response)
	}
	if response.Successor != "" {
		err = errSuperseded
	}
	return response, err
}

func (d *Discovery) applyAt(address string) error {
	response, err := d.requestAt(d.ctx, address, joinRequest{
		Address: d.roster.ownAddress(), Level: d.level, Process: d.process, IsNew: !d.identity().isFormed(),
	})
	switch {
	case err != nil:
		return err
	case response.Retired:
		return members.Retired(errors.New(response.Error))
	case response.Refused:
		return members.Refuse("%s", response.Error)
	case response.Registry == nil:
		return errors.New(response.Error)
	}
	d.roster.Offer(response.Registry)
	return nil
}
