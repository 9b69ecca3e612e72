package broker

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// Repeating these requests would reject each because of its own first attempt.
func TestControllerDiesBeforeItResponds(t *testing.T) {
	for name, request := range map[string]meta.Request{
		"create": &meta.CreateTopics{Topics: []meta.CreateTopic{plainTopic("new", 1)}},
		"delete": &meta.DeleteTopics{Topics: []meta.TopicRef{{Name: "t"}}},
		"grow":   &meta.CreatePartitions{Topics: []meta.AddPartitions{{Name: "t", Count: 2}}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 3, nil)
				c.create("t", 1)
				leader := c.controller()
				follower, before := c.other(leader), leader.controller.View().Version()
				c.pipes.Block(fmt.Sprint("n", leader.id), fmt.Sprint("n", follower.id))
				outcome := make(chan error, 1)
				go func() {
					_, err := follower.controller.Submit(t.Context(), request)
					outcome <- err
				}()
				time.Sleep(100 * time.Millisecond)
				if leader.controller.View().Version() == before {
					t.Fatal("the change is not committed")
				}
				leader.crash()
				c.pipes.UnblockAll()
				if err := <-outcome; !errors.Is(err, apierr.ErrTimedOut) {
					t.Errorf("got %v, want an unknown outcome", err)
				}
			})
		})
	}
}

func TestUnsentChangeReachesTheNextController(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		leader := c.controller()
		follower := c.other(leader)
		leader.crash()
		time.Sleep(time.Microsecond) // The follower notices the closed connection.
		created, err := follower.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{plainTopic("t", 1)}})
		if err != nil || created.Topics[0].Err != nil {
			t.Errorf("got %+v, %v", created, err)
		}
	})
}
