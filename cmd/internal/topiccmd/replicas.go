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
// otherwise warns.
func ConfirmReplicas(ctx context.Context, g *cli.Globals, cl *kgo.Client, set map[string]string) error {
	warning, err := command.ReplicasWarning(ctx, cl, set)
	if warning == "" {
		return err
	}
	fmt.Fprintln(g.Err, warning)
	if g.Asks() && g.AskFor(ctx, "to save it anyway, type save", "save") != nil {
		return errors.New("the command was not confirmed; nothing was changed")
	}
	return nil
}
