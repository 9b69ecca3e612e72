package survey

import (
	"context"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/deploy"
)

// resolveStarts gives the component and its description the stored starts. A StartAt that reads the clock thus makes
// no new release.
func (n *inspection) resolveStarts(c *deploy.Component) {
	stored := n.checkpoints.Starts(n.component.Reactions, n.component.Starts)
	for i := range c.Release.Reads {
		read := &c.Release.Reads[i]
		r := checkpoints.Reaction{Topic: read.Topic, Type: read.Type}
		wanted, isDeclared := n.component.Starts[r]
		start, found := checkpoints.EarliestStart(stored, r)
		if isDeclared && found {
			read.Start = new(start.UTC())
		}
		if isDeclared && wanted.After(start) {
			c.KeptStarts = append(c.KeptStarts, read.Input)
		}
	}
	n.component.StoredStarts = stored
}

// unstarted returns deploy.Component.Unstarted. It waits for the input topics, because their lengths decide the check.
func (n *inspection) unstarted(ctx context.Context) (found []deploy.Unstarted, err error) {
	recorded := n.checkpoints.Reactions()
	for _, r := range n.component.Reactions {
		_, isRecorded := recorded[r]
		_, isDeclared := n.component.Starts[r]
		if isRecorded || isDeclared {
			continue
		}
		retained, err := n.readRange(ctx, r.Topic)
		isHidden := client.IsDenied(err)
		if err != nil && !isHidden {
			return nil, err
		}
		if isHidden || retained.end.Events() > retained.start.Events() {
			in := deploy.Input{Topic: r.Topic, Type: r.Type}
			found = append(found, deploy.Unstarted{Input: in, IsForeign: r.Foreign, IsHidden: isHidden})
		}
	}
	return found, nil
}
