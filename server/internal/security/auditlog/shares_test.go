package auditlog

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/security/access"
)

func TestOneUserCannotFillAPartition(t *testing.T) {
	const records = 1500 // of 1.7 kB each
	for name, test := range map[string]struct {
		partition int
		record    func(*Log, *access.Client, access.Resource)
	}{
		"changes": {partitionChanges, func(l *Log, c *access.Client, r access.Resource) { l.Changed(c, "x", access.Change{Resource: r}) }},
		"denials": {partitionRefusals, func(l *Log, c *access.Client, r access.Resource) { l.Denied(c, "x", access.Read, r) }},
		"rejected changes": {partitionRefusals, func(l *Log, c *access.Client, r access.Resource) {
			l.Changed(c, "x", access.Change{Resource: r, Error: "no", Rejected: true})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l, topic, _ := openLog(t)
				defer closeLog(t, l)
				record := func(c *access.Client, i int) {
					test.record(l, c, access.Resource{Type: access.Group, Name: fmt.Sprint(i, strings.Repeat("&", 250))})
					time.Sleep(time.Second)
					synctest.Wait()
				}
				for i := range records {
					record(&access.Client{Principal: alice.Principal, Host: fmt.Sprint("10.0.0.", i%9)}, i)
				}
				kept, overflowed := len(topic.all(test.partition)), len(topic.all(test.partition+overflowDistance))
				if kept > shareBytes/1700 || kept+overflowed != records {
					t.Errorf("%d records are in the partition and %d in the overflow", kept, overflowed)
				}
				record(&access.Client{Principal: "User:bob"}, 0)
				time.Sleep(time.Hour)
				record(alice, 0)
				if got := len(topic.all(test.partition)); got != kept+2 {
					t.Errorf("another user, and the first one later, added %d records", got-kept)
				}
			})
		})
	}
}

func TestAdministratorsHaveNoShare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, topic, _ := openLog(t)
		defer closeLog(t, l)
		l.config.IsAdministrator = func(*access.Client) bool { return true }
		for range 50 {
			l.Changed(alice, "x", access.Change{Details: map[string]any{"x": strings.Repeat("x", shareBytes/40)}})
		}
		if got := len(topic.all(partitionChanges)); got != 50 {
			t.Errorf("%d of 50 changes are in their partition", got)
		}
	})
}
