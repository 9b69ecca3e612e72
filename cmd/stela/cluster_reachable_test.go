package main

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

type stoppableBroker struct{ hung bool }

func (b stoppableBroker) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	if b.hung {
		<-ctx.Done()
	}
	return request.ResponseKind(), ctx.Err()
}

func TestStatusGivesUpOnAHungNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		got := findReachable(t.Context(), []int32{1, 2}, func(node int32) kmsg.Requestor { return stoppableBroker{hung: node == 1} })
		if got[1] || !got[2] {
			t.Errorf("got %v, want only node 2 to be reachable", got)
		}
	})
}
