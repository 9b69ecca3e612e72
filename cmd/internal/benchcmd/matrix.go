package benchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/bench/matrix"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// Below the lowest rate, a short phase lacks some kinds of orders. Above the highest, the customers
// who wait during a fault need more connections than a service accepts.
const minMatrixRate, maxMatrixRate = 20, 400

type benchMatrix struct {
	*cli.Globals
	settings matrix.Settings
	out      string
	update   bool
}

func newBenchMatrix(g *cli.Globals) *cobra.Command {
	c := &benchMatrix{Globals: g}
	cmd := &cobra.Command{
		Use:   "matrix",
		Short: "Compare the order services with a monolith and with HTTP services",
		Long: `Run one shop as a monolith, as synchronous HTTP services and as event-driven
services on three nodes. Measure each while it is redeployed, broken, extended
and audited, and write a Markdown page with charts.

The command compiles the programs, so it needs Go and Stela's source. A full run
takes about ten minutes. Keep the machine otherwise idle.

Designs: ` + strings.Join(matrix.Designs(), ", ") + `
Rows:    ` + strings.Join(matrix.Rows(), ", "),
		Example: `  stela bench matrix --out docs/shop/architecture-matrix.md
  stela bench matrix --designs monolith-queue,events --rows payment --phase 3s`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context()) },
	}
	flags, s := cmd.Flags(), &c.settings
	flags.StringSliceVar(&s.Designs, "designs", []string{"all"}, "`names` of the designs to measure, or all")
	flags.StringSliceVar(&s.Rows, "rows", []string{"all"}, "`names` of the rows to measure, or all")
	flags.IntVar(&s.Rate, "rate", 100, "orders per second")
	flags.DurationVar(&s.Phase, "phase", 6*time.Second, "how long each fault lasts; the other periods scale with it")
	flags.StringVar(&c.out, "out", filepath.Join(benchFolder, "architecture-matrix.md"), "the `file` to write the page to; the charts go beside it")
	flags.BoolVar(&c.update, "update", false, "replace only the --rows of the page in --out, and keep its other rows")
	flags.StringVar(&s.Source, "source", ".", "the `directory` with Stela's source")
	flags.StringVar(&s.Data, "data", benchFolder, "the `directory` for temporary binaries and data")
	flags.IntVar(&s.Port, "port", benchPort, "first port to try when looking for free ports")
	return cmd
}

func (c *benchMatrix) run(ctx context.Context) error {
	if err := c.check(); err != nil {
		return err
	}
	if c.update {
		c.settings.Update = c.out
	}
	start := time.Now()
	c.settings.Environment = bench.Environment{Command: commandLine(), Commit: commitOf(ctx, cli.CurrentVersion())}
	c.settings.Progress = func(text string) { fmt.Fprintf(c.Err, "%6v  %s\n", time.Since(start).Round(time.Second), text) }
	report, err := matrix.Run(ctx, c.settings)
	if err == nil {
		if err := report.Write(c.out); err != nil {
			return err
		}
		t := &command.Table{}
		t.Add(c.out)
		return c.Print([]string{c.out}, t)
	}
	if !report.Empty() { // An incomplete page must not replace a complete one.
		partial := filepath.Join(c.settings.Data, "incomplete-matrix.md")
		if failed := report.Write(partial); failed != nil {
			return errors.Join(err, failed)
		}
		fmt.Fprintf(c.Err, "the rows that were completed are in %s\n", partial)
	}
	if errors.Is(err, context.Canceled) {
		fmt.Fprintln(c.Err, "stopped")
		return command.ErrAlreadyReported
	}
	return err
}

// check finds mistakes before minutes are spent on measuring.
func (c *benchMatrix) check() error {
	s := &c.settings
	if err := cmp.Or(chooseNames("designs", &s.Designs, matrix.Designs()), chooseNames("rows", &s.Rows, matrix.Rows())); err != nil {
		return err
	}
	switch info, err := os.Stat(c.out); {
	case s.Rate < minMatrixRate || s.Rate > maxMatrixRate:
		return command.Usagef("--rate is %d; use %d to %d", s.Rate, minMatrixRate, maxMatrixRate)
	case s.Phase < matrix.MinPhase:
		return command.Usagef("--phase is %v; use %v or more", s.Phase, matrix.MinPhase)
	case s.Port < 1 || s.Port > 65000:
		return command.Usagef("--port is %d; use 1 to 65000", s.Port)
	case c.out == "" || strings.HasSuffix(c.out, "/") || err == nil && info.IsDir():
		return command.Usagef("--out %q is not a file; name one such as matrix.md", c.out)
	}
	if _, err := os.Stat(filepath.Join(s.Source, "bench", "matrix", "cmd")); err != nil {
		return command.Usagef("%q does not contain Stela's source; name the repository's root with --source", s.Source)
	}
	if _, err := exec.LookPath("go"); err != nil {
		return command.WithHint(err, "install Go, which compiles the designs")
	}
	return os.MkdirAll(filepath.Dir(c.out), 0o755)
}

// chooseNames checks the names in a flag, and expands "all".
func chooseNames(flag string, names *[]string, known []string) error {
	if len(*names) == 0 {
		return command.Usagef("--%s is empty; choose from %s", flag, strings.Join(known, ", "))
	}
	for _, name := range *names {
		if name != "all" && !slices.Contains(known, name) {
			return command.Usagef("--%s: there is no %q; choose from %s", flag, name, strings.Join(known, ", "))
		}
	}
	if slices.Contains(*names, "all") {
		*names = known
	}
	return nil
}
