package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/command"
)

// connect returns a client of the cluster after one of the brokers has responded.
// The caller closes it.
func (g *globalFlags) connect(ctx context.Context, options ...kgo.Opt) (*kgo.Client, error) {
	config, err := g.libraryConfig()
	if err != nil {
		return nil, err
	}
	cl, err := command.Connect(ctx, config, append(options, kgo.WithHooks(g.unreachable), kgo.WithLogger(&command.StorageWait{Out: g.Err}))...)
	if err != nil {
		return nil, err
	}
	if err := g.checkDefaultBroker(ctx); err != nil {
		cl.Close()
		return nil, err
	}
	return cl, nil
}

// connectToLeaders is like connect, for commands that cannot work without the advertised addresses.
func (g *globalFlags) connectToLeaders(ctx context.Context, options ...kgo.Opt) (*kgo.Client, error) {
	cl, err := g.connect(ctx, options...)
	if err != nil {
		return nil, err
	}
	if err := command.CheckAdvertised(ctx, cl); err != nil {
		cl.Close()
		return nil, err
	}
	return cl, nil
}

// admin returns an administration client, and a function that closes it.
func (g *globalFlags) admin(ctx context.Context) (*kadm.Client, func(), error) {
	cl, err := g.connect(ctx)
	if err != nil {
		return nil, nil, err
	}
	return command.NewAdmin(cl), cl.Close, nil
}
