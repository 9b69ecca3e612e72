package server

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A controller that is cut off has the change in its log, so it may still be committed.
func TestAccessChangeWithUnknownOutcome(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newBackupScene(t, record.Metadata)
		for _, other := range []int{2, 3} {
			c.pipes.Block("n1", fmt.Sprint("n", other))
			c.pipes.Block(fmt.Sprint("n", other), "n1")
		}
		defer c.pipes.UnblockAll()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		err := c.nodes[1].broker.Metadata().AlterAccess(ctx, access.ACLRow(&access.ACL{
			Resource: access.Topic, Name: "t", Pattern: access.Literal, Principal: "User:a", Host: "*", Operation: access.Read, Permission: access.Allow,
		}, false))
		if !errors.Is(err, apierr.ErrTimedOut) {
			t.Errorf("%v, want an unknown outcome", err)
		}
	})
}
