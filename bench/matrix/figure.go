package matrix

import (
	"math"

	"github.com/stela-db/stela/bench"
)

// A scale says how the values of a figure compare. Its numbers are saved with the figures.
type scale int

const (
	counted scale = iota // fewer is better, and only the same number is equal
	percent              // more is better, and one point is within the noise
	amount               // less is better, and a tenth is within the noise
)

// A figure is one cell of the matrix.
type figure struct {
	name     string
	scale    scale
	value    float64 // NaN if there was nothing to measure
	headline bool    // it is in the overview
}

func headline(name string, s scale, value float64) figure { return figure{name, s, value, true} }
func detail(name string, s scale, value float64) figure   { return figure{name, s, value, false} }

func (f figure) String() string {
	switch {
	case math.IsNaN(f.value):
		return "not measured"
	case f.scale == percent:
		return bench.Number(f.value) + " %"
	}
	return bench.Number(f.value)
}

// lead returns 1 if a baseline's figure beats ours, 0 if it is within the noise, and otherwise -1.
func (f figure) lead(ours figure) int {
	lead, noise := ours.value-f.value, 0.0
	switch f.scale {
	case percent:
		lead, noise = -lead, 1
	case amount:
		noise = ours.value / 10
	case counted:
	}
	switch {
	case lead > noise:
		return 1
	case lead >= -noise:
		return 0
	}
	return -1
}

// against formats a baseline's figure, and says so if it equals or beats ours.
func (f figure) against(ours figure) string {
	switch f.lead(ours) {
	case 1:
		return "**" + f.String() + " (better)**"
	case 0:
		return f.String() + " (equal)"
	}
	return f.String()
}
