package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
)

// configsWithoutEffect returns, by topic and name, why configs that are set have no effect. That is
// only advice, so a failure is ignored.
func (g *globalFlags) configsWithoutEffect(ctx context.Context, topics []string) map[string]map[string]string {
	cl, err := g.connect(ctx)
	if err != nil {
		return nil
	}
	defer cl.Close()
	return command.ConfigsWithoutEffect(ctx, cl, kmsg.ConfigResourceTypeTopic, topics...)
}

// warnNoEffect prints a line for each config of the topics that has no effect.
func (g *globalFlags) warnNoEffect(ctx context.Context, topics []string) {
	if len(topics) == 0 {
		return
	}
	cl, err := g.connect(ctx)
	if err != nil {
		return
	}
	defer cl.Close()
	command.WarnNoEffect(ctx, cl, g.Err, "stela: warning:", kmsg.ConfigResourceTypeTopic, topics...)
}
