package monitoring

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
)

type object = map[string]any

// gridWidth is the number of columns of a dashboard.
const gridWidth = 24

func dataSource() object { return object{"type": "prometheus", "uid": "${datasource}"} }

// WriteDashboard writes a dashboard in the JSON that Grafana imports and provisions.
func WriteDashboard(w io.Writer) error {
	var panels []object
	y := 0
	add := func(p object, x, width, height int) {
		p["id"], p["gridPos"] = len(panels)+1, object{"x": x, "y": y, "w": width, "h": height}
		panels = append(panels, p)
		if x+width == gridWidth {
			y += height
		}
	}
	for _, r := range rows() {
		add(object{"type": "row", "title": r.title}, 0, gridWidth, 1)
		for i, p := range r.panels {
			width, height := gridWidth/3, 8
			if p.unit == "" {
				width, height = gridWidth/6, 4
			}
			add(p.object(), i*width%gridWidth, width, height)
		}
	}
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(object{
		"uid": "stela", "title": "Stela", "tags": []string{"stela"}, "schemaVersion": 39, "graphTooltip": 1,
		"time": object{"from": "now-1h", "to": "now"}, "refresh": "30s", "panels": panels,
		"templating": object{"list": []object{
			{"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"},
			{"name": "job", "label": "Cluster", "type": "query", "datasource": dataSource(), "query": "label_values(stela_application_ready, job)", "refresh": 2},
			{
				"name": "services", "label": "Services", "type": "query", "datasource": dataSource(), "query": "label_values(stela_service_ready, job)", "refresh": 2,
				"multi": true, "includeAll": true, "allValue": ".*", "current": object{"text": "All", "value": "$__all"},
			},
		}},
	})
	if err != nil {
		return fmt.Errorf("write the dashboard: %w", err)
	}
	return nil
}

func (p panel) object() object {
	expand := strings.NewReplacer("{}", `{job="$job"}`, "{", `{job="$job", `, "<>", `{job=~"$services"}`, "[]", "[$__rate_interval]")
	var targets []object
	for i, q := range p.queries {
		// A number from a range would keep its last value when the nodes stop reporting.
		targets = append(targets, object{
			"refId": string(rune('A' + i)), "expr": expand.Replace(q.expression), "legendFormat": q.legend, "instant": p.unit == "", "range": p.unit != "",
		})
	}
	kind, defaults := "timeseries", object{"unit": p.unit, "custom": object{"fillOpacity": 10, "showPoints": "never"}}
	if p.unit == "" {
		// Grafana's default thresholds would turn any number above 80 red.
		kind, defaults = "stat", object{"decimals": 0, "noValue": "unknown", "color": object{"mode": "fixed", "fixedColor": "text"}}
	}
	return object{"type": kind, "title": p.title, "datasource": dataSource(), "targets": targets, "fieldConfig": object{"defaults": defaults, "overrides": []object{}}}
}
