package httpapi_test

import (
	"fmt"
	"testing"
	"time"
)

func TestDelayBeyondRetention(t *testing.T) {
	withNode(t, func(n *node) {
		send := func(status int, delay time.Duration) {
			job := fmt.Sprintf(`{"value":"a","headers":[{"name":"deliver-at","value":"%d"}]}`, time.Now().Add(delay).UnixMilli())
			n.call(status, "POST", "/v1/topics/jobs/records", job, "Content-Type", "application/jsonl", "Require-Delay", "true")
		}
		n.createTopic("jobs", 1, map[string]*string{"retention.ms": new("86400000")})
		send(201, time.Hour)
		send(422, 48*time.Hour)
		n.call(201, "PUT", queuePath, `{"topics":["jobs"]}`)
		send(422, 48*time.Hour)
		send(201, 24*time.Hour)
		const records = "/v1/topics/jobs/records"
		n.says("separate topic", 422, "POST", records, jobLine(0, 48*time.Hour), "Content-Type", "application/jsonl")
		downloaded := `{"partition":0,"offset":7,` + jobLine(0, 48*time.Hour)[1:]
		n.call(201, "POST", records, downloaded, "Content-Type", "application/jsonl")
		n.says(`"backlog":3`, 200, "GET", queuePath, "")
	})
}

func TestRequireDelay(t *testing.T) {
	withNode(t, func(n *node) {
		const records = "/v1/topics/jobs/records"
		n.createTopic("jobs", 1, nil)
		n.call(201, "POST", records, "before any queue", "Require-Delay", "true")
		n.call(201, "PUT", queuePath, `{"topics":["jobs"],"configs":{"share.delays.enable":false}}`)
		n.call(422, "POST", records, "early", "Require-Delay", "true")
		n.call(400, "POST", records, "unclear", "Require-Delay", "10s")
		n.call(201, "POST", records, "without a delay")
		n.call(201, "PUT", "/v1/queues/other", `{"topics":["jobs"],"configs":{"share.delays.enable":true}}`)
		n.call(201, "POST", records, "delayed by one queue", "Require-Delay", "true")
		n.says(`"backlog":3`, 200, "GET", queuePath, "")
	})
}
