package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/services/framework"
)

// newCounter returns the command with which 'stela bench' runs an entity that makes no calls.
func newCounter(t terminal) *cobra.Command {
	return &cobra.Command{
		Use: "counter NAME -- FLAGS", Short: "Run the benchmark's entity", Hidden: true, Args: cobra.MinimumNArgs(1),
		Example: "  shop counter clicks -- --listen 127.0.0.1:8080",
		RunE: func(cmd *cobra.Command, args []string) error {
			program := framework.Program{Name: "counter", Out: t.Out, Err: t.Err, Getenv: func(string) string { return "" }}
			if program.Run(cmd.Context(), counter(args[0]), args[1:]) != 0 {
				return errors.New("the counter has failed")
			}
			return nil
		},
	}
}

// counter sums up the amounts of its commands, and those of the records in the topic NAME-inputs.
func counter(name string) framework.Component {
	type amount struct {
		N int `json:"n"`
	}
	add := func(d *framework.Decider, _, e amount) error { return d.Append(e) }
	c := framework.NewEntity[amount](name)
	c.Divide()
	framework.Event(c, "added", func(sum *amount, e amount) { sum.N += e.N })
	framework.Command(c, "add", add)
	framework.On(c, name+"-inputs", "", nil, add)
	c.StartAt(name+"-inputs", "", time.Time{})
	return c
}
