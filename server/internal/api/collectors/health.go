package collectors

import (
	"context"
	"slices"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/api/admin"
)

// newHealthCollector reports the cluster's health. Every node reports its own view, because a
// cluster in trouble may have no leader, and its nodes may disagree.
func newHealthCollector(a *admin.Admin) func(metrics.Emit) {
	status := metrics.NewDesc(metrics.KindGauge, "stela_health_status", "The cluster's health as this node sees it: 0 is healthy, 1 degraded and 2 unavailable.")
	problem := metrics.NewDesc(metrics.KindGauge, "stela_health_problem", "1 while this node sees that kind of problem anywhere in the cluster.", "problem")
	return func(emit metrics.Emit) {
		health := a.Health(context.Background())
		emit(status, float64(slices.Index([]string{admin.Healthy, admin.Degraded, admin.Unavailable}, health.Status)))
		for name, found := range health.Problems {
			emit(problem, boolean(found), name)
		}
	}
}
