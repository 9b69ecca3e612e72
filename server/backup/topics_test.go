package backup_test

import (
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/offline"
)

func TestDeletedTopicsAreFoundAtTheirLastPoint(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 1)
		for _, ids := range [][]string{{"a", "b", "c"}, {"d"}} {
			c.check(c.client.CreateTopics(t.Context(), client.EventStoreTopic("events", 2)))
			for _, id := range ids {
				c.append("stream", id)
				time.Sleep(lossLimit)
			}
			c.deleteTopic()
			time.Sleep(lossLimit)
		}
		newest, err := backup.Open(t.Context(), c.store, time.Time{})
		c.check(err)
		found, err := newest.FindTopics("events", true)
		c.check(err)
		got := ""
		for _, point := range found {
			disk, err := c.tryRestore(point.Time)
			c.check(err)
			restored, err := offline.Open(offline.Config{FS: disk, Dir: "data"})
			c.check(err)
			_, err = restored.Export(t.Context(), "events", func(r *recordline.Record) error {
				id, _ := r.Content().Header("ce_id")
				got += string(id)
				return nil
			})
			c.check(restored.Close())
			c.check(err)
			got += ";"
		}
		if got != "d;abc;" {
			t.Errorf("the points %v have the events %q", found, got)
		}
	})
}
