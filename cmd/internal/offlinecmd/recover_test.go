package offlinecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server"
)

func TestRecoverReportNamesDamage(t *testing.T) {
	const place = "d/log/000000000001.segment at byte 512"
	report := newRecoverReport("d", &server.Recovery{Damaged: []string{place}}, false)
	if !slices.Equal(report.Damaged, []string{place}) || !strings.Contains(report.next(), "restore the damaged files") {
		t.Errorf("damaged: %q, next: %q", report.Damaged, report.next())
	}
}

func TestRecoverReportOffersCorrections(t *testing.T) {
	places := []string{"d/log/000000000001.segment at byte 512"}
	report := newRecoverReport("d", &server.Recovery{Damaged: places, Corrected: places}, false)
	if !strings.Contains(report.next(), "this command with --accept-loss writes the corrections") {
		t.Errorf("next: %q", report.next())
	}
}

func TestRecoverReportAdmitsUnlistedLosses(t *testing.T) {
	for _, missing := range [][]string{nil, {"the whole log"}} {
		report := recoverReport{Missing: missing}
		if head := fmt.Sprint(report.tables()[0]); strings.Contains(head, "not listed") != (missing != nil) {
			t.Errorf("with %q missing, the report is %s", missing, head)
		}
	}
}

func TestRecoverListsTransactions(t *testing.T) {
	report := newRecoverReport("d", &server.Recovery{UnknownPartitions: 2, Transactions: []server.RecoveredTransaction{
		{ProducerID: 3, Present: []server.TransactionPart{{Topic: "t", First: 0}}},
		{
			ID: "copy", ProducerID: 4, Committed: true, Torn: true, PartsUnknown: true,
			Present: []server.TransactionPart{{Topic: "t", Partition: 1, First: 7}}, Incomplete: []server.TransactionPart{{Topic: "t", First: -1}, {Group: "g", First: -1}},
		},
	}}, false)
	var out strings.Builder
	for _, table := range report.tables() {
		if err := table.Write(&out); err != nil {
			t.Fatal(err)
		}
	}
	got := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{"(unknown) 3 aborted t/0@0 -", "copy 4 torn t/1@7 t/0, group g, unknown places", "2 partitions", "--accept-loss"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in\n%s", want, out.String())
		}
	}
}

func TestRecoverSaysWhenToTakeOver(t *testing.T) {
	uncopied := &server.Recovery{}
	uncopied.Uncopied = append(uncopied.Uncopied, 2)
	for want, report := range map[string]recoverReport{
		"run this command with --take-over":           {Cluster: true, Accepted: true},
		"changed; this command with --accept-loss":    {Cluster: true, TakeOver: true, Tier: "s3://cold", Superseded: []string{"a"}},
		"add --accept-loss --take-over to replace":    {Cluster: true},
		"or only --accept-loss if they are gone":      {Cluster: true, Tier: "s3://cold"},
		"'stela tier verify' repairs slices":          {Cluster: true, Tier: "s3://cold", Missing: []string{"a slice"}},
		"at its usual address, without --peers":       {Cluster: true, Accepted: true, TakeOver: true, Superseded: []string{"a"}},
		"this node stops no other":                    {Accepted: true, TakeOver: true},
		"'stela salvage' exports the writes":          {Cluster: true, WasFenced: true},
		"for a drill, start this copy on other ports": {Cluster: true, Accepted: true},
		"1970-01-01T00:01:00Z, ":                      {Cluster: true, Newest: time.Unix(60, 0).UTC()},
		"not yet copied of the shards [2]":            newRecoverReport("data", uncopied, false),
	} {
		if head := fmt.Sprint(report.tables()[0]); !strings.Contains(head, want) {
			t.Errorf("%q is missing in %s", want, head)
		}
	}
}

// A standby that returns catches up with each shard separately, so its newest record may hide a large gap.
func TestRecoverNamesTheStalestShard(t *testing.T) {
	now := time.Now()
	for behind, want := range map[time.Duration]bool{time.Second: false, time.Hour: true} {
		found := &server.Recovery{Newest: now, NewestByShard: map[record.Shard]time.Time{1: now, 2: now.Add(-behind), 3: now.Add(-behind / 2)}}
		found.Cluster = true
		report := newRecoverReport("data", found, false)
		if head := fmt.Sprint(report.tables()[0]); strings.Contains(head, "shard 2 ends 1h0m0s earlier") != want {
			t.Errorf("with a shard that is %v behind, the report is %s", behind, head)
		}
	}
}

func TestRootDoesNotRecoverTheFilesOfAnotherUser(t *testing.T) {
	data, owner := t.TempDir(), os.Geteuid()
	if err := checkOwner(data, 0); err != nil {
		t.Errorf("without the node's files: %v", err)
	}
	identity := filepath.Join(data, "identity")
	if err := os.WriteFile(identity, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, user := range []int{owner, owner + 1} {
		if err := checkOwner(data, user); err != nil {
			t.Errorf("as user %d, with the files of user %d: %v", user, owner, err)
		}
	}
	if owner == 0 {
		owner = 10001
		if err := os.Chown(identity, owner, -1); err != nil {
			if os.Getenv("CI") == "true" {
				t.Fatal(err)
			}
			t.Skipf("SKIPPED: root cannot change a file's owner here, as in a user namespace with one user: %v", err)
		}
	}
	if err := checkOwner(data, 0); err == nil || !strings.Contains(err.Error(), fmt.Sprint("belong to user ", owner)) {
		t.Errorf("as root: %v", err)
	}
}
