package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/framework"
)

// withInstanceFlag lets a command and its subcommands take an instance's address in place of its service's name. That
// is the form which other programs of the framework have, and which the console prints.
func withInstanceFlag(g *globalFlags, cmd *cobra.Command) *cobra.Command {
	cmd.PersistentFlags().StringVar(&g.instance, "service", "", "`address` of a running instance, in place of SERVICE")
	for _, c := range append([]*cobra.Command{cmd}, cmd.Commands()...) {
		check, run := c.Args, c.RunE
		c.Args = func(c *cobra.Command, args []string) error {
			if g.instance != "" {
				return cobra.NoArgs(c, args)
			}
			return check(c, args)
		}
		c.RunE = func(c *cobra.Command, args []string) error {
			if g.instance == "" {
				return run(c, args)
			}
			role, err := g.roleOfInstance(c.Context())
			if err != nil {
				return err
			}
			return run(c, []string{role})
		}
	}
	return cmd
}

func (g *globalFlags) roleOfInstance(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	status, err := framework.NewClient(g.instance, nil, g.security).Status(ctx)
	if err != nil {
		return "", command.WithHint(fmt.Errorf("identify the service at %s: %w", g.instance, err), "'shop status' lists the addresses")
	}
	return status.Service, nil
}
