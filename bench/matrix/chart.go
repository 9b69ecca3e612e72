package matrix

import (
	"bytes"
	"image/color"
	"math"
	"time"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"

	"github.com/stela-db/stela/bench"
)

const (
	bucket = 250 * time.Millisecond

	columnWidth, chartHeight  vg.Length = 130, 270 // in points
	legendHeight, legendWidth vg.Length = 20, 170  // of one entry
)

// A timeline is a load with the period in which the system was disturbed.
type timeline struct {
	*traffic
	from, to time.Time
}

func (t *timeline) seconds(at time.Time) float64 { return at.Sub(t.start).Seconds() }

// curve has a point in the middle of each bucket for which there is a value.
func (t *timeline) curve(value func(middle time.Time) float64) (points plotter.XYs) {
	for at := t.start.Add(bucket / 2); at.Before(t.end); at = at.Add(bucket) {
		if y := value(at); !math.IsNaN(y) {
			points = append(points, plotter.XY{X: t.seconds(at), Y: y})
		}
	}
	return points
}

func (t *timeline) successes(requests []*request) plotter.XYs {
	return t.curve(func(at time.Time) float64 { return availability(requests, at.Add(-bucket/2), at.Add(bucket/2)) })
}

// backlog counts the orders that were accepted and have not ended.
func (t *timeline) backlog() plotter.XYs {
	return t.curve(func(at time.Time) float64 {
		return count(t.orders, func(o *order) bool {
			return o.ok && o.due.Add(o.latency).Before(at) && (!o.ended() || o.view.Updated.After(at))
		})
	})
}

// panel returns an empty chart in which the disturbance is shaded.
func (t *timeline) panel(seconds, highest float64) *plot.Plot {
	p := bench.NewTimeline(seconds, highest)
	p.Add(&plotter.Line{
		XYs:       plotter.XYs{{X: t.seconds(t.from), Y: p.Y.Max}, {X: t.seconds(t.to), Y: p.Y.Max}},
		FillColor: color.NRGBA{A: 0x1c},
	})
	return p
}

// drawTimelines returns an SVG image with a column for each design, since the curves of several
// designs would hide each other in one chart. All columns have the same scales.
func drawTimelines(designs []design, results []result) ([]byte, error) {
	orders, reads, backlog := bench.LineStyle(0), bench.LineStyle(4), bench.LineStyle(2)
	orders.Width, reads.Dashes = 2.5, []vg.Length{3, 3}
	seconds, highest := 0.0, 10.0
	for _, r := range results {
		_, _, _, peak := plotter.XYRange(r.timeline.backlog())
		seconds, highest = max(seconds, r.timeline.seconds(r.timeline.end)), max(highest, peak)
	}
	plots := make([][]*plot.Plot, 2)
	for i, r := range results {
		t := r.timeline
		upper, lower := t.panel(seconds, 100), t.panel(seconds, highest)
		upper.Title.Text, upper.X.Label.Text = designs[i].id, ""
		upper.Add(&plotter.Line{XYs: t.successes(t.submissions()), LineStyle: orders})
		upper.Add(&plotter.Line{XYs: t.successes(t.reads), LineStyle: reads})
		lower.Add(&plotter.Line{XYs: t.backlog(), LineStyle: backlog})
		plots[0], plots[1] = append(plots[0], upper), append(plots[1], lower)
	}
	plots[0][0].Y.Label.Text, plots[1][0].Y.Label.Text = "% of requests", "orders"

	canvas := vgsvg.New(max(vg.Length(len(results))*columnWidth, 3*legendWidth), chartHeight)
	whole := draw.New(canvas)
	whole.SetColor(color.White) // The page may have a dark background.
	whole.Fill(whole.Path())
	tiles := draw.Tiles{Rows: len(plots), Cols: len(results), PadX: 8, PadY: 8, PadTop: 4, PadLeft: 4, PadRight: 4, PadBottom: legendHeight}
	for row, canvases := range plot.Align(plots, tiles, whole) {
		for column, tile := range canvases {
			plots[row][column].Draw(tile)
		}
	}
	names := []string{"orders accepted", "stock reads answered", "accepted, not ended"}
	for i, style := range []draw.LineStyle{orders, reads, backlog} {
		legend := plot.NewLegend()
		legend.Left, legend.XOffs, legend.YOffs = true, 40+vg.Length(i)*legendWidth, 3
		legend.Add(names[i], &plotter.Line{LineStyle: style})
		legend.Draw(whole)
	}
	var svg bytes.Buffer
	_, err := canvas.WriteTo(&svg)
	return svg.Bytes(), err
}
