package transport

import (
	"reflect"
	"testing"

	"github.com/hashicorp/raft"
)

func TestIncomingAppend(t *testing.T) {
	entries := []*raft.Log{{Index: 11, Term: 2}, {Index: 12, Term: 3}, {Index: 13, Term: 4}}
	request := func(previous, previousTerm uint64, entries []*raft.Log, commit uint64) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: previous, PrevLogTerm: previousTerm, Entries: entries, LeaderCommitIndex: commit}
	}
	for _, test := range []struct {
		name      string
		snapshot  uint64
		got, want *raft.AppendEntriesRequest
	}{
		{"no snapshot", 0, request(10, 1, entries, 12), request(10, 1, entries, 12)},
		{"after the snapshot", 10, request(10, 1, entries, 12), request(10, 1, entries, 12)},
		{"across the snapshot", 12, request(10, 1, entries, 12), request(12, 3, entries[2:], 12)},
		{"up to the snapshot", 13, request(10, 1, entries, 13), request(13, 4, entries[3:], 13)},
		{"before the snapshot", 14, request(10, 1, entries, 20), request(0, 0, nil, 0)},
		{"empty before the snapshot", 14, request(10, 1, nil, 20), request(0, 0, nil, 0)},
		{"of an earlier leader", 14, request(10, 1, entries, 0), request(0, 0, nil, 0)},
		{"committed by this leader", 14, request(10, 5, nil, 14), request(0, 0, nil, 0)},
		{"not yet committed by this leader", 14, request(10, 5, nil, 9), request(10, 5, nil, 9)},
		{"of a later term than the snapshot", 14, request(10, 6, nil, 10), request(10, 6, nil, 10)},
		{"committed beyond the request", 0, request(10, 1, entries, 20), request(10, 1, entries, 13)},
	} {
		limitCommit(test.got)
		if trimToSnapshot(test.got, test.snapshot, 5); !reflect.DeepEqual(test.got, test.want) {
			t.Errorf("%s: got %+v, want %+v", test.name, test.got, test.want)
		}
	}
}
