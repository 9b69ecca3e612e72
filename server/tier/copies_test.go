package tier

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestEachPartOfAPlaceCounts(t *testing.T) {
	dir := t.TempDir()
	if hasMoved(dir) || storePlace(dir) != nil || hasMoved(dir) {
		t.Fatal("a new directory has moved")
	}
	_, actual, err := readPlaces(dir)
	for i, part := range []string{"inode", "path", "machine", "address", "volume"} {
		lines := slices.Concat(actual[:], []string{"", ""})
		want := lines[i] != ""
		lines[i] = "other"
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, inodeFile), []byte(strings.Join(lines, "\n")), 0o600))
		if got := hasMoved(dir); got != want || err != nil {
			t.Errorf("with another %s, hasMoved is %t: %v", part, got, err)
		}
		if err := storePlace(dir); err != nil || hasMoved(dir) {
			t.Errorf("the new %s is not accepted: %v", part, err)
		}
	}
	if here := (place{"1", "/a", "x"}); !here.contradicts(place{"1", "/a", "y"}) || here.contradicts(place{"1", "/a", ""}) {
		t.Error("only two known machines may differ")
	}
}

func TestIsCopy(t *testing.T) {
	// Each voter has moved (m), has stayed (s) or does not respond (?).
	for nodes, want := range map[string]string{
		"m": "true", "ms": "false", "mss": "false", "mms": "true", "mm?": "true", "ms?": "unknown", "msss?": "false", "mmss?": "unknown",
	} {
		voters, states := []int32{}, map[int32]nodeState{}
		for i, state := range nodes {
			if voters = append(voters, int32(i)); state != '?' {
				states[int32(i)] = nodeState{moved: state == 'm'}
			}
		}
		if got, err := isCopy(voters, states); got != (want == "true") || (err != nil) != (want == "unknown") {
			t.Errorf("%s: got %t and %v, want %s", nodes, got, err, want)
		}
	}
}

func TestOnlyLaterRewritesSucceed(t *testing.T) {
	for _, old := range []uint64{0, 0x0123456789abcdef, math.MaxUint64} {
		child, sibling := successorNonce(old), successorNonce(old)
		for _, c := range [][3]uint64{
			{old, child, 1}, {old, successorNonce(child), 2}, {old, old, 0}, {child, old, 0}, {child, sibling, 0}, {sibling, child, 0}, {old, old ^ 1<<60, 0},
		} {
			if got := rewritesBetween(c[0], c[1]); got != c[2] {
				t.Errorf("from %x to %x: got %d rewrites, want %d", c[0], c[1], got, c[2])
			}
		}
	}
}
