package framework

import (
	"context"
	"errors"
	"fmt"
	"net/http"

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
	return fmt.Errorf("%s: %w: delete %s to rebuild it%s",
		v.definition.Name, ErrRestored, v.place, v.definition.lossHint("'stela recover'"))
}
