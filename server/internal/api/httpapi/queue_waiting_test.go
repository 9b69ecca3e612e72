package httpapi_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestManyWaitingWorkers: more workers wait than watch the queue at a time. Every job still finds one of them at once,
// and the others wait for as long as they have asked.
func TestManyWaitingWorkers(t *testing.T) {
	const workers, jobs, wait = 100, 70, 5 * time.Second
	withNode(t, func(n *node) {
		n.createTopic("jobs", 1, nil)
		n.call(201, "PUT", queuePath, `{"topics":["jobs"]}`)
		type outcome struct {
			hasJob bool
			after  time.Duration
		}
		start, outcomes := time.Now(), make(chan outcome)
		for range workers {
			go func() {
				text := n.call(200, "POST", receivePath+"?wait=5", "")
				outcomes <- outcome{strings.Contains(text, "receipt"), time.Since(start).Truncate(time.Second)}
			}()
		}
		synctest.Wait()
		n.call(201, "POST", "/v1/topics/jobs/records", strings.Repeat(jobLine(0, 0), jobs), "Content-Type", "application/jsonl")
		got := map[outcome]int{}
		for range workers {
			got[<-outcomes]++
		}
		if got[outcome{true, 0}] != jobs || got[outcome{false, wait}] != workers-jobs {
			n.t.Errorf("the workers' outcomes are %v", got)
		}
	})
}
