package bench

import (
	"bytes"
	"fmt"
	"math"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

const (
	// summaryPlot names the chart of the headlines.
	summaryPlot = "summary"

	summaryWidth, summaryMargin, barHeight vg.Length = 680, 80, 11 // in points
)

// plotHeadlines draws Stela's advantage over each peer as a bar, or returns nil if there are no
// figures. The scale is logarithmic, so that a loss is as long as a win by the same factor.
func plotHeadlines(rows []*row) ([]byte, error) {
	p := plot.New()
	var names plot.ConstantTicks
	var factors plotter.XYLabels
	y := 0.0
	for _, h := range headlines {
		top := y
		for i, peer := range headlinePeers[1:] {
			factor := h.factor(rows, peer.name)
			if factor == 0 {
				continue
			}
			bar, err := plotter.NewBarChart(plotter.Values{math.Log2(factor)}, barHeight-1)
			if err != nil {
				return nil, fmt.Errorf("plot %s: %w", h.what, err)
			}
			bar.Horizontal, bar.XMin, bar.Color, bar.LineStyle.Width = true, y, lineColors[i], 0
			p.Add(bar)
			factors.XYs = append(factors.XYs, plotter.XY{X: max(math.Log2(factor), 0), Y: y})
			factors.Labels = append(factors.Labels, formatRatio(factor)+" "+peer.title)
			y--
		}
		if y < top {
			names = append(names, plot.Tick{Value: (top + y + 1) / 2, Label: h.what})
			y -= 0.5
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	labels, err := plotter.NewLabels(factors)
	if err != nil {
		return nil, fmt.Errorf("label the summary: %w", err)
	}
	labels.Offset = vg.Point{X: 3, Y: -3}
	p.Add(labels)
	p.Y.Tick.Marker, p.Y.Tick.Length, p.Y.Width = names, 0, 0
	p.X.Label.Text = "how many times better Stela is; below 1x it loses"
	p.X.Min, p.X.Max = math.Floor(min(p.X.Min, -1)), math.Ceil(p.X.Max+1)
	var ticks plot.ConstantTicks
	for power := p.X.Min; power <= p.X.Max; power++ {
		text := formatRatio(math.Exp2(power))
		if power < 0 {
			text = "1/" + number(math.Exp2(-power))
		}
		ticks = append(ticks, plot.Tick{Value: power, Label: text})
	}
	p.X.Tick.Marker = ticks
	canvas := vgsvg.New(summaryWidth, summaryMargin+vg.Length(-y)*barHeight)
	whole := draw.New(canvas)
	whole.SetColor(p.BackgroundColor)
	whole.Fill(whole.Path())
	p.Draw(draw.Crop(whole, gap, -gap, gap, -gap))
	var svg bytes.Buffer
	if _, err := canvas.WriteTo(&svg); err != nil {
		return nil, fmt.Errorf("render SVG: %w", err)
	}
	return svg.Bytes(), nil
}
