package simtest

import (
	"crypto/sha256"
	"testing"

	"github.com/stela-db/stela/log/record"
)

func TestReplicaChecks(t *testing.T) {
	// with returns a replica that has entry 2 with a content, or not at all if that is 0.
	with := func(content byte, damaged ...record.Index) *replica {
		r := &replica{hashes: map[record.Index][sha256.Size]byte{3: {}}, damaged: damaged, last: 3}
		if content != 0 {
			r.hashes[2] = [sha256.Size]byte{content}
		}
		return r
	}
	for _, test := range []struct {
		name                              string
		replicas                          []*replica
		different, unrepaired, lastCopies int
	}{
		{"equal", []*replica{with(1), with(1), with(0)}, 0, 0, 0},
		{"different", []*replica{with(1), with(1), with(2)}, 1, 0, 0},
		{"different, and removed on the first node", []*replica{with(0), with(1), with(2)}, 1, 0, 0},
		{"damaged, and another node has it", []*replica{with(0), with(0, 2), with(1)}, 0, 1, 0},
		{"damaged on all nodes", []*replica{with(0, 2), with(0, 2), with(0, 2)}, 0, 3, 0},
		{"damaged, and removed on the others", []*replica{with(0), with(0, 2), with(0)}, 0, 0, 1},
		{"damaged on the only node", []*replica{with(0, 2)}, 0, 1, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			different, _ := differentEntries(test.replicas)
			unrepaired, lastCopies := unrepairedEntries(test.replicas)
			if len(different) != test.different || len(unrepaired) != test.unrepaired {
				t.Errorf("%q and %q, want %d and %d of them", different, unrepaired, test.different, test.unrepaired)
			}
			if lastCopies != test.lastCopies {
				t.Errorf("%d damaged last copies, want %d", lastCopies, test.lastCopies)
			}
		})
	}
}
