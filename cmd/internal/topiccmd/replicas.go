package topiccmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// ConfirmReplicas asks on a terminal before new configs demand more replicas than there are nodes, and
// otherwise warns. The cluster accepts such a value, as Kafka does, because nodes may be added later.
func ConfirmReplicas(ctx context.Context, g *cli.Globals, cl *kgo.Client, set map[string]string) error {
	demanded := parseLimit(set["min.insync.replicas"])
	if demanded <= 1 {
		return nil
	}
	nodes, err := command.NewAdmin(cl).ListBrokers(ctx)
	if err != nil {
		return fmt.Errorf("count the nodes: %w", err)
	}
	if demanded <= int64(len(nodes)) {
		return nil
	}
	fmt.Fprintf(g.Err, "min.insync.replicas=%d stops all writes with acks=all until that many nodes run; the number of running nodes is %d\n", demanded, len(nodes))
	if g.Asks() && g.AskFor(ctx, "to save it anyway, type save", "save") != nil {
		return errors.New("the command was not confirmed; nothing was changed")
	}
	return nil
}
