package framework

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

func TestOneReleaseWinsAllVotes(t *testing.T) {
	both := []routeID{{reaction: reaction{Topic: "pay"}}, {reaction: reaction{Topic: "fee"}}}
	old, young := &routeVote{routeID: both[0], Lacks: both}, &routeVote{routeID: both[1], Has: both}
	for _, votes := range [][2]*routeVote{{old, young}, {young, old}} {
		routes := declaredRoutes{}.withVote(votes[0]).withVote(votes[1])
		if first, second := routes.check(votes[0]), routes.check(votes[1]); first != nil || second == nil {
			t.Errorf("the first voter gets %v, and the second %v", first, second)
		}
	}
}

// An instance that was paused may have missed an announcement, so it must ask the log.
func TestInputsWaitAfterTheRouteLease(t *testing.T) {
	s := &session{
		definition: &Definition{Name: "hall"}, client: hallLog(t), shared: newCheckpointLog(),
		core: &Core{tags: map[reaction]string{{}: "tag"}}, logger: slog.New(slog.DiscardHandler),
	}
	s.shared.producer = &client.Producer{}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.agreeOnRoutes(ctx, &term{routesRead: time.Now().Add(-rerouteNotice)}, &Input{}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the input to wait", err)
	}
}
