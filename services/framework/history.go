package framework

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// MarkToken ties a consistency token to the cluster's present history.
func (s *Service) MarkToken(token string) string { return s.config.Client.MarkHistory(token) }

// CheckToken returns a problem if a restore or a recovery has lost events before the offsets of a
// consistency token. New events get those offsets, so reaching them would prove nothing.
func (s *Service) CheckToken(ctx context.Context, token string, offsets client.Offsets) error {
	ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
	defer cancel()
	switch err := s.config.Client.CheckHistory(ctx, token, offsets); {
	case errors.Is(err, client.ErrLostHistory):
		return web.NewProblem(http.StatusGone, "the log was restored or recovered, and has lost the write of this Consistency-Token; read without it, or repeat the write")
	case err != nil:
		return web.NewProblem(http.StatusServiceUnavailable, "the log cannot confirm the Consistency-Token").WithRetryAfter(1)
	}
	return nil
}

// checkHistory returns an error if the state may have events that the log has lost. A restored cluster
// keeps the ids of its topics, and gives the offsets of the lost events to new ones. The state may be
// the last trace of the lost events, so an operator has to remove it.
func (v *topicView) checkHistory(ctx context.Context, tx *state.Tx) error {
	known := tx.ClusterID()
	if known == "" || known == v.clusterID || tx.Folded().Events()+tx.Inputs().Events() == 0 {
		return nil
	}
	before, _ := history.Cut(known)
	if now, _ := history.Cut(v.clusterID); now == before { // A single node keeps its cluster ID in a recovery.
		ctx, cancel := context.WithTimeout(ctx, commandTimeout)
		defer cancel()
		err := errors.Join(v.client.CheckHistory(ctx, known, tx.Folded()), v.client.CheckHistory(ctx, known, tx.Inputs()))
		if !errors.Is(err, client.ErrLostHistory) {
			return err
		}
	}
	return fmt.Errorf("%s: %w: delete %s to rebuild it", v.definition.Name, ErrRestored, v.place)
}

// resetAfterLoss resets the checkpoints if a recovery has kept them, but has lost decisions or inputs that they have passed. The
// service would otherwise skip the inputs of those decisions, or the new inputs that take the lost offsets. It must run before
// the instance follows the checkpoints.
func (l *sharedLog) resetAfterLoss(ctx context.Context) error {
	d := l.definition
	if _, present := history.Cut(l.topics.clusterID); present == history.Original || len(d.Inputs) == 0 {
		return nil
	}
	switch err := l.checkCheckpoints(ctx); {
	case errors.Is(err, client.ErrLostHistory):
		l.logger.Warn("the log has lost events that the checkpoints have passed; reading all inputs again", "service", d.Name)
		return l.awaitPublished(ctx, l.Reset())
	case err != nil && ctx.Err() == nil: // A service also works without the nodes' HTTP addresses.
		l.logger.Warn("the checkpoints cannot be compared with the restored log; after 'stela recover', stop all instances and delete their topic",
			"service", d.Name, "topic", d.checkpointTopic(), "error", err)
	}
	return ctx.Err()
}

// checkCheckpoints returns an error unless the present history has all that the checkpoints rely on.
func (l *sharedLog) checkCheckpoints(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	d := l.definition
	ids, err := l.client.TopicIDs(ctx, slices.Concat(d.Inputs, []string{d.Topic})...)
	if err != nil {
		return err
	}
	for cluster, offsets := range l.Required(ids, d.Topic) {
		err = errors.Join(err, l.client.CheckHistory(ctx, cluster, offsets))
	}
	return err
}
