package gateway_test

import "testing"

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
