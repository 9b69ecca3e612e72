package inputs

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestQueues(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var wait sync.WaitGroup
		var mu sync.Mutex // guards the variables below
		var order []int
		now, maxActive := 0, 0
		q := NewQueues(t.Context(), func(_ context.Context, stream string, tasks []int) {
			mu.Lock()
			now++
			maxActive = max(maxActive, now)
			mu.Unlock()
			time.Sleep(time.Millisecond)
			mu.Lock()
			if now--; stream == "s0" {
				order = append(order, tasks...)
			}
			mu.Unlock()
			if len(tasks) > MaxBatch {
				t.Errorf("%d tasks at once", len(tasks))
			}
			wait.Add(-len(tasks))
		})
		for i := range 1000 {
			for s := range 3 + i%50 {
				wait.Add(1)
				q.Enqueue(fmt.Sprintf("s%d", s), i)
			}
		}
		wait.Wait()
		q.Close()
		if !slices.IsSorted(order) || len(order) != 1000 {
			t.Errorf("%d tasks of one stream, sorted %v", len(order), slices.IsSorted(order))
		}
		if maxActive > MaxActiveStreams || maxActive < 2 {
			t.Errorf("%d streams at the same time", maxActive)
		}
		if q.Enqueue("s0", 0) {
			t.Error("a task was queued after the end")
		}
	})
}
