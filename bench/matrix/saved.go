package matrix

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// saved has the figures of a page, so that a later run can replace some of its rows.
type saved struct {
	Designs []string            `json:"designs"`
	Rate    int                 `json:"rate"`
	Phase   time.Duration       `json:"phase"`
	Rows    map[string]savedRow `json:"rows"`
}

type savedRow struct {
	Origin  string        `json:"origin"`
	Chart   bool          `json:"chart"`
	Figures []savedFigure `json:"figures"`
}

type savedFigure struct {
	Name     string     `json:"name"`
	Scale    scale      `json:"scale"`
	Headline bool       `json:"headline"`
	Values   []*float64 `json:"values"` // by design; nil if it was not measured
}

func chartsOf(page string) string  { return strings.TrimSuffix(page, filepath.Ext(page)) + "-charts" }
func figuresOf(page string) string { return filepath.Join(chartsOf(page), "figures.json") }

func (r *Report) designIDs() (ids []string) {
	for _, d := range r.designs {
		ids = append(ids, d.id)
	}
	return ids
}

// save writes the figures beside the charts of a page.
func (r *Report) save(page string) error {
	all := saved{r.designIDs(), r.settings.Rate, r.settings.Phase, map[string]savedRow{}}
	for _, s := range r.sections {
		row := savedRow{Origin: s.origin, Chart: s.hasChart()}
		for i, f := range s.results[0].figures {
			values := make([]*float64, len(s.results))
			for j, measured := range s.results {
				if value := measured.figures[i].value; !math.IsNaN(value) && !math.IsInf(value, 0) {
					values[j] = &value
				}
			}
			row.Figures = append(row.Figures, savedFigure{f.name, f.scale, f.headline, values})
		}
		all.Rows[s.id] = row
	}
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	// One line for each figure keeps the differences between two runs readable.
	lines := strings.ReplaceAll(string(text), `{"name"`, "\n"+`{"name"`)
	return os.WriteFile(figuresOf(page), []byte(lines+"\n"), 0o644)
}

// load returns the sections of an existing page, which must have the report's settings.
func (r *Report) load(page string) (sections []section, err error) {
	var all saved
	text, err := os.ReadFile(figuresOf(page))
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("read the figures of %s: %w; write the page without --update first", page, err)
	}
	if !slices.Equal(all.Designs, r.designIDs()) || all.Rate != r.settings.Rate || all.Phase != r.settings.Phase {
		return nil, fmt.Errorf("%s has other settings; use --designs %s --rate %d --phase %v", page, strings.Join(all.Designs, ","), all.Rate, all.Phase)
	}
	for _, e := range experiments() {
		row, ok := all.Rows[e.id]
		if !ok {
			continue
		}
		s := section{experiment: e, results: make([]result, len(r.designs)), origin: row.Origin, keptChart: row.Chart}
		for _, f := range row.Figures {
			for i := range s.results {
				value := math.NaN()
				if i < len(f.Values) && f.Values[i] != nil {
					value = *f.Values[i]
				}
				s.results[i].figures = append(s.results[i].figures, figure{f.Name, f.Scale, value, f.Headline})
			}
		}
		sections = append(sections, s)
	}
	return sections, nil
}

// keep adds the earlier sections that the run has not measured again.
func (r *Report) keep(earlier []section) {
	all, order := slices.Concat(r.sections, earlier), Rows()
	slices.SortStableFunc(all, func(a, b section) int { return slices.Index(order, a.id) - slices.Index(order, b.id) })
	r.sections = slices.CompactFunc(all, func(a, b section) bool { return a.id == b.id })
}
