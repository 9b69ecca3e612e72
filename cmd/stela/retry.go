package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/cmd/internal/command"
)

// groupAdmin returns a client, which the caller closes, when the coordinators of the groups answer.
func (g *globalFlags) groupAdmin(ctx context.Context, groups ...string) (*kadm.Client, error) {
	return command.GroupAdmin(ctx, func(ctx context.Context) (*kadm.Client, error) {
		adm, _, err := g.admin(ctx)
		return adm, err
	}, groups...)
}

// askCoordinator calls do with a client, and with a new one while the group's coordinator is being replaced: a client
// remembers the address of a coordinator that refuses connections. It does not retry if no broker can be reached.
func (g *globalFlags) askCoordinator(ctx context.Context, do func(*kadm.Client) error) error {
	var unreachable error
	err := command.RetryElection(ctx, func() error {
		adm, done, err := g.admin(ctx)
		if err != nil {
			unreachable = err
			return nil
		}
		defer done()
		return do(adm)
	})
	return firstError(unreachable, err)
}

// fetchOffsets returns the committed offsets of a group.
func (g *globalFlags) fetchOffsets(ctx context.Context, group string) (offsets kadm.Offsets, err error) {
	err = g.askCoordinator(ctx, func(adm *kadm.Client) error {
		offsets, err = command.CommittedOffsets(ctx, adm, group)
		return err
	})
	return offsets, err
}
