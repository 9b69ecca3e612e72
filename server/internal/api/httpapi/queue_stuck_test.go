package httpapi_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// jobLine returns a record that was written at one time and is due at another, both relative to now.
func jobLine(written, due time.Duration) string {
	headers := ""
	if due != 0 {
		headers = fmt.Sprintf(`{"name":"deliver-at","value":"%d"}`, time.Now().Add(due).UnixMilli())
	}
	return fmt.Sprintf(`{"value":"job","time":%q,"headers":[%s]}`+"\n", time.Now().Add(written).Format(time.RFC3339), headers)
}

func TestOverdueJobsHaveAnAge(t *testing.T) {
	withNode(t, func(n *node) {
		tomorrow, overdue := jobLine(0, 24*time.Hour), jobLine(-2*time.Hour, 0)
		for name, c := range map[string]struct {
			lines string
			hours int64
		}{
			"behind-delayed":     {strings.Repeat(tomorrow, 500) + overdue, 2},
			"delayed-itself":     {tomorrow + jobLine(-5*time.Hour, -3*time.Hour) + tomorrow, 3},
			"behind-just-due":    {jobLine(-3*time.Hour, -time.Second) + overdue, 2},
			"behind-wrong-clock": {jobLine(30*time.Minute, 0) + overdue, 2},
			"nothing-due":        {jobLine(-2*time.Hour, time.Hour), 0},
		} {
			n.createTopic(name, 1, nil)
			n.call(201, "PUT", "/v1/queues/"+name, `{"topics":["`+name+`"],"configs":{"share.delays.enable":true}}`)
			n.call(201, "POST", "/v1/topics/"+name+"/records", c.lines, "Content-Type", "application/jsonl")
			for _, when := range []string{"before", "after"} {
				var got struct{ OldestAgeMs int64 }
				if err := json.Unmarshal([]byte(n.call(200, "GET", "/v1/queues/"+name, "")), &got); err != nil || got.OldestAgeMs/3600_000 != c.hours {
					t.Errorf("%s, %s a receive: %+v, %v", name, when, got, err)
				}
				n.call(200, "POST", "/v1/topics/"+name+"/queues/"+name+"/receive", "")
			}
		}
	})
}

func TestDueTimesInOtherUnits(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("jobs", 1, map[string]*string{"retention.ms": new("-1")})
		n.call(201, "PUT", queuePath, `{"topics":["jobs"],"configs":{"share.delays.enable":true}}`)
		const delayed = "/v1/topics/jobs/records?header=deliver-at="
		for _, unit := range []func(time.Time) int64{time.Time.UnixMicro, time.Time.UnixNano} {
			n.call(201, "POST", fmt.Sprint(delayed, unit(time.Now().Add(3*time.Second))), "a")
			n.says(`"messages":[]`, 200, "POST", receivePath+"?wait=2", "")
			n.says(`"deliveries":1`, 200, "POST", receivePath+"?wait=2", "")
		}
		for _, never := range []string{"9999-01-01T00:00:00Z", "20261229120000", "639000000000000000", "9223372036854775807"} {
			n.says("deliver-at", 422, "POST", delayed+never, "a")
		}
	})
}

func TestNoStartInTheFuture(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("jobs", 1, nil)
		n.call(201, "PUT", queuePath, `{"topics":["jobs"]}`)
		for _, at := range []string{"2099-01-15", time.Now().Add(time.Hour).UTC().Format(time.RFC3339)} {
			n.says("future", 400, "POST", queuePath+"/reset", `{"topic":"jobs","from":"`+at+`"}`)
			n.says("future", 400, "PUT", "/v1/queues/new", `{"topics":["jobs"],"from":"`+at+`"}`)
			n.says("future", 400, "GET", "/v1/groups/g/reset?topic=jobs&to="+at, "")
		}
	})
}
