package benchcmd

import (
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

func newBenchReport(g *cli.Globals) *cobra.Command {
	var out, page string
	cmd := &cobra.Command{
		Use:   "report",
		Short: "Generate a report, a CSV file and plots from the results",
		Long: `Generate a Markdown report from the results in --out, showing each workload's
newest results. It starts with a summary chart and table. A CSV file and the
SVG plots are written to plots/ beside --page. Without --page, a report with
results of --quick goes to RESULTS.md in --out.`,
		Example: `  stela bench report
  stela bench report --out /tmp/results --page /tmp/results/RESULTS.md`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("page") && hasQuickResults(out) { // They must not replace the published figures.
				page = filepath.Join(out, filepath.Base(page))
			}
			written, err := bench.Report(out, page)
			if err != nil {
				return command.WithHint(err, "'stela bench run' measures results")
			}
			t := &command.Table{}
			for _, file := range written {
				t.Add(file)
			}
			return g.Print(written, t)
		},
	}
	cmd.Flags().StringVar(&out, "out", benchFolder, "the `directory` with the results")
	cmd.Flags().StringVar(&page, "page", filepath.Join("bench", "RESULTS.md"), "the `file` to write the report to")
	return cmd
}

func hasQuickResults(folder string) bool {
	_, results, _ := bench.ReadResults(folder) // The report returns this error too.
	return slices.ContainsFunc(results, func(r bench.Result) bool { return r.Quick })
}
