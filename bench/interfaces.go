package bench

import (
	"context"
	"errors"
	"os"
	"regexp"
	"time"

	"github.com/stela-db/stela/bench/internal/interfaces"
)

// interfaces measures each feature through each interface, on a small and a large node.
func (r *run) interfaces(ctx context.Context) error {
	stela := r.peer.System.(*Stela)
	cells, err := regexp.Compile(r.config.Cells)
	if err != nil {
		return err
	}
	settings := interfaces.Settings{Stela: stela.Path, Port: r.Port, Records: int(r.config.Records), Seed: r.config.Seed, Trials: r.config.Trials, Cells: cells}
	if settings.Stela == "" {
		if settings.Stela, err = os.Executable(); err != nil {
			return err
		}
	}
	settings.Shop, _ = stela.shopProgram() // Without the shop, its cells say so.
	// The large node stops last, so that its profiles replace those of the small one.
	for _, node := range []*interfaces.Node{&settings.Large, &settings.Small} {
		instance, err := r.startOwnCluster(ctx)
		if err != nil {
			return err
		}
		defer instance.close()
		*node = interfaces.Node{Kafka: instance.Brokers[0], HTTP: instance.HTTP[0], PID: instance.Nodes[0].PID(), Dir: instance.dir, Log: instance.log}
	}
	missing := map[string]bool{}
	return interfaces.Run(ctx, settings, func(cell interfaces.Result) error {
		switch {
		case errors.Is(cell.Err, interfaces.ErrNotInstalled):
			if missing[cell.Err.Error()] {
				return nil
			}
			missing[cell.Err.Error()] = true
			return r.fail("", cell.Err.Error())
		case cell.Err != nil:
			return r.fail(cell.Name, cell.Err.Error())
		}
		figures := Figures{FigureItemClientCPU: 1e6 * cell.Client, FigureItemServerCPU: 1e6 * cell.Servers, FigureGrowth: cell.Growth}
		if cell.Baseline != "" {
			figures[FigureBaselineRatio] = cell.Ratio
		}
		return r.report(measurement{part: cell.Name, baseline: cell.Baseline, started: time.Now(), config: r.config, figures: figures})
	})
}
