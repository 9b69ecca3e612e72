package cleaner

import (
	"context"
	"errors"
	"log/slog"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// errOutdated ends the work on a partition whose configs or runs are not those on which the work was
// planned. The next pass makes a new plan.
var errOutdated = errors.New("the partition has changed since the work was planned")

// confirmedView returns metadata that the controller has confirmed to be current. Callers need it
// before they destroy records. It returns nil if the controller does not respond; the caller then
// ends its pass, because each further attempt would wait for a timeout.
func confirmedView(ctx context.Context, s Shard, logger *slog.Logger) *meta.View {
	view, err := s.ConfirmedView(ctx)
	if err != nil {
		if ctx.Err() == nil {
			logger.Warn("retention and compaction are paused until this node reaches the controller", "shard", s.ID(), "error", err)
		}
		return nil
	}
	return view
}

// hasOptions reports whether a partition exists in a view, and its topic has these options.
func hasOptions(view *meta.View, partition record.Partition, options *meta.TopicOptions) bool {
	topic, _ := view.Partition(partition)
	return topic != nil && topic.Options == *options
}

// confirm returns errOutdated unless the controller confirms that a partition still has the options
// by which the compactor works on it.
func (w *writer) confirm(partition record.Partition, options *meta.TopicOptions) error {
	view := confirmedView(w.ctx, w.Shard, w.config.Logger)
	w.unconfirmed = view == nil
	if w.unconfirmed || !hasOptions(view, partition, options) {
		return errOutdated
	}
	return nil
}

// isInterrupted reports whether the present round has to end early.
func (c *Compactor) isInterrupted() bool { return c.unconfirmed || c.ctx.Err() != nil }
