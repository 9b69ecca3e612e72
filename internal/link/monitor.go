package link

import (
	"log/slog"

	"github.com/stela-db/stela/internal/metrics"
)

// A problemLog reports the problems that last for two rounds, since elections and the metadata of
// a lagging broker cause many that do not. It repeats them every minute or so.
type problemLog struct {
	logger *slog.Logger
	rounds map[subject]int // for how many rounds each has had a problem
}

type subject struct{ message, kind, name string }

const roundsPerReport = 60

// update takes the outcome of a round. The status may be nil.
func (l *problemLog) update(status *Status, err error) {
	rounds := map[subject]int{}
	note := func(s subject, problem string) {
		if problem == "" {
			return
		}
		if rounds[s] = l.rounds[s] + 1; rounds[s]%roundsPerReport == 2 {
			l.logger.Warn(s.message, s.kind, s.name, "cause", problem)
		}
	}
	if err != nil {
		note(subject{"a cluster is unavailable", "retry", roundInterval.String()}, err.Error())
	}
	if status != nil {
		for _, t := range status.Topics {
			switch {
			case t.State == Stalled:
				note(subject{"a topic is stalled", "topic", t.Topic}, t.Problem)
			case t.State == Stopped:
				note(subject{"a topic has stopped", "topic", t.Topic}, t.Problem)
			case t.Late > 0:
				note(subject{"a producer has stayed behind", "topic", t.Topic}, t.Problem)
			default:
				note(subject{"a topic is waiting", "topic", t.Topic}, t.Problem)
			}
		}
		for _, g := range status.Groups {
			note(subject{"a group is not copied", "group", g.Group}, g.Problem)
		}
		for _, pattern := range status.Unmatched {
			note(subject{"a pattern matches no topic", "pattern", pattern}, "the source shows this user no such topic; only * is special in a pattern")
		}
		for _, pattern := range status.UnmatchedGroups {
			note(subject{"a pattern matches no group", "pattern", pattern}, "the source shows this user no such group; only * is special in a pattern")
		}
	}
	l.rounds = rounds
}

// Observe adds the metrics of Run to a registry.
func (l *Link) Observe(registry *metrics.Registry) {
	var (
		copied   = metrics.NewDesc(metrics.KindCounter, "stela_link_copied_bytes_total", "Bytes of batches that this process has written to Stela.")
		surveyed = metrics.NewDesc(metrics.KindGauge, "stela_link_status_timestamp_seconds", "When the link last compared the clusters.")
		target   = metrics.NewDesc(metrics.KindGauge, "stela_link_target_info", "1 for the cluster that the link copies to.", "cluster_id")
		state    = metrics.NewDesc(metrics.KindGauge, "stela_link_topic_state", "1 for the state of each topic.", "topic", "state")
		behind   = metrics.NewDesc(metrics.KindGauge, "stela_link_behind_offsets", "Offsets of a topic that are still to be copied.", "topic")
		late     = metrics.NewDesc(metrics.KindGauge, "stela_link_late_offsets", "Offsets that the source has added since the promotion.", "topic")
		standing = metrics.NewDesc(metrics.KindGauge, "stela_link_group_state", "1 for the state of each group.", "group", "state")
		group    = metrics.NewDesc(metrics.KindGauge, "stela_link_group_behind_offsets", "How far a group's offsets in Stela are behind those in the source.", "group")
	)
	registry.Observe(func(emit metrics.Emit) {
		status, bytes := l.Progress()
		if emit(copied, float64(bytes)); status == nil {
			return
		}
		emit(surveyed, float64(status.At.Unix()))
		emit(target, 1, status.target)
		for _, t := range status.Topics {
			emit(state, 1, t.Topic, string(t.State))
			emit(behind, float64(t.Behind), t.Topic)
			emit(late, float64(t.Late), t.Topic)
		}
		for _, g := range status.Groups {
			if l.isOutdated.Load() {
				g.State = GroupUnknown
			}
			if emit(standing, 1, g.Group, string(g.State)); g.State != GroupUnknown {
				emit(group, float64(g.Behind), g.Group)
			}
		}
	})
}
