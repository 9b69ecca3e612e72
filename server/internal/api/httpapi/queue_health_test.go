package httpapi_test

import (
	"strings"
	"testing"
	"time"
)

func TestOnlyDueJobsDegradeTheCluster(t *testing.T) {
	for name, configs := range map[string]map[string]*string{
		"retention":  {"retention.ms": new("60000")},
		"compaction": {"cleanup.policy": new("compact"), "max.compaction.lag.ms": new("60000")},
	} {
		for _, hasWorker := range []bool{false, true} {
			withNode(t, func(n *node) {
				n.createTopic("jobs", 1, configs)
				n.call(201, "PUT", queuePath, `{"topics":["jobs"]}`)
				send := func(delay time.Duration) {
					imported := `{"key":"k","partition":0,"offset":0,` + jobLine(0, delay)[1:]
					n.call(201, "POST", "/v1/topics/jobs/records", imported, "Content-Type", "application/jsonl")
					if hasWorker && delay > 0 {
						n.says(`"messages":[]`, 200, "POST", receivePath, "")
					}
				}
				check := func(when string, wait time.Duration, want bool) {
					time.Sleep(wait)
					text := n.call(200, "GET", "/v1/cluster/health", "")
					isNamed := strings.Contains(text, `queue \"q\" in topic jobs`)
					if !isNamed || strings.Contains(text, `"status":"degraded"`) != want {
						n.t.Errorf("%s, worker %t, %s: %.300s", name, hasWorker, when, text)
					}
				}
				send(10 * time.Minute)
				send(24 * time.Hour)
				check("nothing is due", 5*time.Minute, false)
				check("a job has just become due", 7*time.Minute, false)
				check("that job is late", 62*time.Minute, true)
				n.call(200, "POST", "/v1/topics/jobs/queues/q/acknowledge", `{"accept":["`+n.receiveReceipt()+`"]}`)
				check("that job is done", 3*time.Minute, false)
				send(0)
				check("an old job waits behind a delayed one", 5*time.Minute, true)
			})
		}
	}
}

func (n *node) receiveReceipt() string {
	_, rest, _ := strings.Cut(n.call(200, "POST", receivePath, ""), `"receipt":"`)
	receipt, _, _ := strings.Cut(rest, `"`)
	return receipt
}
