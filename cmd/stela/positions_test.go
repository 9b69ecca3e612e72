package main

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestSeekSpellings(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	c.createTopic("t", 1, nil)
	now, cl := time.Now(), c.client()
	for _, age := range []time.Duration{30 * 24 * time.Hour, 72 * time.Hour, 2 * time.Hour, 0} {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Timestamp: now.Add(-age)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	hourAgo := now.Add(-time.Hour)
	for to, want := range map[string]string{
		"earliest": "0", "latest": "4", "2": "2", "offset:4": "4", "7d": "1", "-1h": "3", "1960-01-01": "0",
		fmt.Sprint(hourAgo.Unix()): "3", fmt.Sprint(hourAgo.UnixMilli()): "3", now.AddDate(0, 0, -7).Format(time.DateOnly): "1",
		"5": "has offsets 0 to 4, not 5", "-1": "has offsets 0 to 4", "20261227": "has offsets 0 to 4",
		"2999-01-01T00:00:00Z": "in the future", "01/02/2026": "not a time",
	} {
		out, problems, status := stela(t, "", "group", "seek", "g", "-t", "t", "--dry-run", "--to="+to, "-b", c.Kafka(1), "-o", "yaml")
		if refused := len(want) > 1; refused != (status != 0) || !strings.Contains(problems, want) && !strings.Contains(out, "after: "+want+"\n") {
			t.Errorf("--to %s: want %q, got status %d\n%s%s", to, want, status, out, problems)
		}
	}
	runSteps(t, c, []commandStep{
		{line: "topic alter t -p 2"},
		{line: "group seek g -t t --to 3", fails: "t partition 1 has offsets 0 to 0"},
		{line: "group seek g -t t --to 3 -p 0 -o yaml", out: []string{"after: 3"}},
		{line: `consume t --offset earliest --exit -f %o`, out: []string{"0123"}},
		{line: `consume t --from-time=-1h --exit -f [%o]`, out: []string{"[3]"}},
	})
}

func TestReadCommitted(t *testing.T) {
	c := newTestCluster(t, 1)
	c.StartAll()
	aborted := openTransaction(t, c, "aborted")
	mustStela(t, "plain\n", "produce", "t", "-b", c.Kafka(1))
	open := c.client(kgo.TransactionalID("other"), kgo.TransactionTimeout(15*time.Minute))
	// The last record before the open transaction is aborted, and its marker comes later.
	err := cmp.Or(
		aborted.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("aborted")}).FirstErr(),
		open.BeginTransaction(),
		open.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("open")}).FirstErr(),
		aborted.EndTransaction(t.Context(), kgo.TryAbort),
	)
	if err != nil {
		t.Fatal(err)
	}
	const committed = " --exit --isolation-level read_committed"
	for line, want := range map[string]string{
		"replay t":                               "plain\n",
		"consume t --from-beginning" + committed: "plain\n",
		"consume t --tail 9" + committed:         "plain\n",
		"consume t --group g" + committed:        "plain\n",
		"consume t --from-beginning --exit":      "aborted\nplain\naborted\nopen\n",
	} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			out, problems, status := stela(t, "", append(strings.Fields(line), "-b", c.Kafka(1))...)
			if status != 0 || out != want || strings.Contains(problems, "open transaction in t partition 0") != (want == "plain\n") {
				t.Errorf("status %d, printed %q and %q; want %q", status, out, problems, want)
			}
		})
	}
}

func TestScriptWarnsAboutResetIntoTheFuture(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	runSteps(t, c, []commandStep{{line: "produce t", stdin: "1\n"}})
	for to, warns := range map[string]bool{"--by-duration=-PT1H": true, "--to-datetime=2199-01-01T00:00:00.000": true, "--by-duration=PT1H": false} {
		_, problems, status := stela(t, "", "kafka-consumer-groups.sh", "--bootstrap-server", c.Kafka(1), "--reset-offsets", "--group", "g", "--topic", "t", "--dry-run", to)
		if status != 0 || strings.Contains(problems, "in the future") != warns {
			t.Errorf("%s: status %d, %q", to, status, problems)
		}
	}
}
