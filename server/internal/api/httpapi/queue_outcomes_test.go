package httpapi_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestErrorsAndRetryTimesOverHTTP(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("jobs", 1, nil)
		n.call(201, "POST", "/v1/topics/jobs/records", `"a"`)
		n.call(201, "PUT", queuePath, `{"topics":["jobs"],"configs":{`+noHold+`}}`)
		receive := func() string {
			return regexp.MustCompile(`"receipt":(".*?")`).FindStringSubmatch(n.call(200, "POST", receivePath+"?wait=8", ""))[1]
		}
		receipt := receive()
		for body, want := range map[string]string{
			`{"accept":[@],"errors":{@:"x"}}`: "errors may name only", `{"reject":[@],"retryAfter":{@:"1s"}}`: "only those in release or return",
			`{"release":[@],"errors":{"other":"x"}}`: "errors may name only", `{"release":[@],"retryAfter":{@:"soon"}}`: "give a duration",
			`{"release":[@],"retryAfter":{@:"-5s"}}`: "give a duration", `{"release":[@],"retryAfter":{@:"30d"}}`: "a longer retention.ms",
		} {
			n.says(want, 400, "POST", acknowledgePath, strings.ReplaceAll(body, "@", receipt))
		}
		for _, when := range []string{`"` + time.Now().Add(3*time.Second).Format(time.RFC3339Nano) + `"`, `"3s"`, `3`} {
			begin := time.Now()
			n.call(200, "POST", acknowledgePath, `{"release":[`+receipt+`],"retryAfter":{`+receipt+`:`+when+`}}`)
			if receipt = receive(); time.Since(begin).Round(time.Second) != 3*time.Second {
				t.Errorf("%s: the retry came after %v", when, time.Since(begin))
			}
		}
		n.call(200, "POST", acknowledgePath, `{"return":[`+receipt+`]}`)
		n.says(`"deliveries":4`, 200, "POST", receivePath, "")
	})
}

func TestMessagesReturnedAfterACrashAreDeliveredAlone(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("jobs", 1, nil)
		n.call(201, "PUT", queuePath, `{"topics":["jobs"]}`)
		for range 4 {
			n.call(201, "POST", "/v1/topics/jobs/records", `"a"`)
		}
		receive := func(count, delivery int, alone bool) []string {
			t.Helper()
			text := n.call(200, "POST", receivePath+"?limit=10", "")
			receipts := regexp.MustCompile(`"receipt":".*?"`).FindAllString(text, -1)
			if len(receipts) != count || strings.Count(text, fmt.Sprint(`"deliveries":`, delivery)) != count ||
				strings.Contains(text, `"alone":true`) != alone || strings.Contains(text, `"spare":true`) {
				t.Fatalf("got %s, want %d messages in delivery %d with alone=%v", text, count, delivery, alone)
			}
			for i := range receipts {
				receipts[i] = strings.TrimPrefix(receipts[i], `"receipt":`)
			}
			return receipts
		}
		all := receive(4, 1, false)
		n.call(200, "POST", acknowledgePath, `{"return":[`+strings.Join(all, ",")+`],"errors":{`+all[0]+`:"killed",`+all[1]+`:"killed"}}`)
		// A busy worker hands such a message back, which does not clear it.
		for _, outcome := range []string{"return", "accept", "accept"} {
			n.call(200, "POST", acknowledgePath, `{"`+outcome+`":[`+receive(1, 2, true)[0]+`]}`)
		}
		receive(2, 1, false)
	})
}

func TestPasswordChangeDuringAReceiveUsesNoAttempt(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		admin, alice := who{certificate: true}, who{user: "alice", password: "secret"}
		n.addUser(alice.user, alice.password)
		n.allow(routeAccess{group: "q", operation: kadm.OpRead}.acl("alice"))
		n.allow(acl("alice", "jobs", kadm.OpRead))
		n.request(admin, "POST", "/v1/topics", `{"name":"jobs"}`, "Content-Type", "application/json")
		n.request(admin, "PUT", queuePath, `{"topics":["jobs"]}`, "Content-Type", "application/json")
		changed := make(chan struct{})
		time.AfterFunc(time.Second, func() {
			defer close(changed)
			n.addUser(alice.user, "another")
			n.request(admin, "POST", "/v1/topics/jobs/records", `"job"`, "Content-Type", "application/json")
		})
		status, _, _ := n.request(alice, "POST", receivePath+"?wait=5", "")
		<-changed
		if _, _, text := n.request(admin, "POST", receivePath, ""); status != 401 || !strings.Contains(text, `"deliveries":1`) {
			t.Errorf("after status %d: %s", status, text)
		}
	})
}
