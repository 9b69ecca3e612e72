package topiccmd

import (
	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

type listedTopic struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Replicas   int    `json:"replicas"`
	Bytes      *int64 `json:"bytes,omitempty"`
	ColdBytes  *int64 `json:"coldBytes,omitempty"`
}

func newTopicList(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List topics and their sizes",
		Example: "  stela topic list -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := g.Connect(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			adm := command.NewAdmin(cl)
			if err := command.CheckCaughtUp(cmd.Context(), cl); err != nil {
				return err
			}
			details, err := command.ListTopics(cmd.Context(), adm, false)
			if err != nil {
				return err
			}
			sizes := readTopicSizes(cmd.Context(), adm, details)
			listed := []listedTopic{}
			t := &command.Table{Header: []string{"TOPIC", "PARTITIONS", "REPLICAS", "SIZE"}}
			cold := readColdSizes(cmd.Context(), g, cl, sizes, details)
			if len(cold) > 0 {
				t.Header = append(t.Header, "COLD")
			}
			for _, detail := range details {
				replicas, bytes := detail.Partitions.NumReplicas(), sizes.of(detail.Partitions.Sorted()...)
				listed = append(listed, listedTopic{Topic: detail.Topic, Partitions: len(detail.Partitions), Replicas: replicas, Bytes: bytes, ColdBytes: cold[detail.Topic]})
				row := []any{detail.Topic, len(detail.Partitions), replicas, formatSize(bytes), formatSize(cold[detail.Topic])}
				t.Add(row[:len(t.Header)]...)
			}
			return g.Print(listed, t)
		},
	}
}
