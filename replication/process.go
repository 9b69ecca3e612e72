package replication

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/replication/transport"
)

// A process is what distinguishes one start of a node from another.
type process struct {
	ID         string   `json:"id,omitempty"` // random
	Safeguards []string `json:"safeguards,omitempty"`
}

func (d *Discovery) handleProcess(context.Context, transport.Peer, []byte) ([]byte, error) {
	return json.Marshal(d.process)
}

// parseProcess takes the results of a CallProcess.
func parseProcess(response []byte, failure error) (p process, err error) {
	if failure != nil {
		return p, failure
	}
	err = json.Unmarshal(response, &p)
	return p, err
}

// Safeguards returns Config.Safeguards of a node, and whether the node has told them.
func (d *Discovery) Safeguards(ctx context.Context, node int32) (_ []string, known bool) {
	p, err := parseProcess(d.endpoint.Call(ctx, node, kinds.CallProcess, nil))
	return p.Safeguards, err == nil
}

// checkSafeguards rejects a new node that would serve the data to clients which a member rejects.
func checkSafeguards(newcomer, member process, memberNode int32) error {
	for _, setting := range member.Safeguards {
		if !slices.Contains(newcomer.Safeguards, setting) {
			return members.Refuse("this node would be more open to clients than node %d; start it with %s too", memberNode, setting)
		}
	}
	return nil
}

// checkOwnSafeguards stops this node if it is more open than the member whose cluster it is about to
// join. A node with configured peers makes no application that the member could reject.
func (d *Discovery) checkOwnSafeguards(ctx context.Context, member int32) error {
	ctx, cancel := context.WithTimeout(ctx, bootstrapCallTimeout)
	defer cancel()
	other, err := parseProcess(d.endpoint.Call(ctx, member, kinds.CallProcess, nil))
	if err != nil {
		return err
	}
	if err = checkSafeguards(d.process, other, member); err != nil {
		d.exit(fmt.Errorf("cannot join the cluster: %w", err))
	}
	return err
}
