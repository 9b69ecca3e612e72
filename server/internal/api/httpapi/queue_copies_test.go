package httpapi_test

import (
	"encoding/json"
	"strings"
	"testing"
)

// rejectNext rejects a queue's next message in a topic with an error.
func (n *node) rejectNext(topic, queue, reason string) {
	n.t.Helper()
	n.reject(topic, queue, n.receiveOne(topic, queue), reason)
}

func (n *node) receiveOne(topic, queue string) (receipt string) {
	n.t.Helper()
	var got struct{ Messages []struct{ Receipt string } }
	text := n.call(200, "POST", "/v1/topics/"+topic+"/queues/"+queue+"/receive?limit=1&wait=5", "")
	if err := json.Unmarshal([]byte(text), &got); err != nil || len(got.Messages) != 1 {
		n.t.Fatalf("queue %s delivered %s, %v", queue, text, err)
	}
	return got.Messages[0].Receipt
}

func (n *node) reject(topic, queue, receipt, reason string) {
	n.t.Helper()
	n.call(200, "POST", "/v1/topics/"+topic+"/queues/"+queue+"/acknowledge", `{"reject":["`+receipt+`"],"errors":{"`+receipt+`":"`+reason+`"}}`)
}

func TestLettersCopyEventsOnlyOnRequest(t *testing.T) {
	withNode(t, func(n *node) {
		const asks = `"configs":{"errors.deadletterqueue.copy.record.enable":true}`
		const asksForEvents = `"configs":{"errors.deadletterqueue.copy.erasable.enable":true}`
		for _, test := range []struct {
			name, first, second string
			converts, copies    bool
		}{
			{name: "named", first: `,"deadLetters":"dlq.named"`},
			{name: "renamed", first: `,"deadLetters":"dlq.first"`, second: `{"deadLetters":"dlq.renamed"}`},
			{name: "converted", first: `,"deadLetters":"dlq.converted"`, converts: true},
			{name: "asked", first: `,` + asks, copies: true},
			{name: "later", second: `{` + asks + `}`, copies: true},
			{name: "events", first: `,` + asksForEvents, copies: true},
			{name: "events-later", second: `{` + asksForEvents + `}`, copies: true},
			{name: "declined", first: `,"configs":{"errors.deadletterqueue.copy.record.enable":false}`, second: `{` + asksForEvents + `}`},
		} {
			n.createTopic(test.name, 1, nil)
			convert := func() { n.call(200, "PATCH", "/v1/topics/"+test.name, `{"configs":{"eventstore.enable":true}}`) }
			if !test.converts {
				convert()
			}
			n.call(201, "PUT", "/v1/queues/"+test.name, `{"topics":["`+test.name+`"]`+test.first+`}`)
			if test.second != "" {
				n.call(200, "PUT", "/v1/queues/"+test.name, test.second)
			}
			if test.converts {
				convert()
			}
			n.call(201, "PUT", "/v1/queues/of-"+test.name, `{"topics":["dlq.`+test.name+`"]}`)
			n.call(201, "POST", "/v1/topics/"+test.name+"/records?key=k", "personal")
			n.rejectNext(test.name, test.name, "failed")
			letter := n.call(200, "POST", "/v1/topics/dlq."+test.name+"/queues/of-"+test.name+"/receive?wait=5", "")
			if !strings.Contains(letter, "failed") || strings.Contains(letter, "personal") != test.copies {
				t.Errorf("the letter of queue %s is %s", test.name, letter)
			}
		}
	})
}
