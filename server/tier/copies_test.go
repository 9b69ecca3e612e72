package tier

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestSerialNumbers(t *testing.T) {
	sys := t.TempDir()
	err := os.CopyFS(sys, fstest.MapFS{
		"sda/device/wwid": {Data: []byte("naa.6\n")}, "sda/sda1/partition": {}, "sdb/device/wwid": {Data: []byte("naa.6\n")},
		"vda/serial": {}, "dm-0/dm/uuid": {Data: []byte("LVM-1\n")}, "dm-0/slaves": {Mode: os.ModeDir},
	})
	for _, part := range []string{"sda/sda1", "sdb"} {
		err = errors.Join(err, os.Symlink(filepath.Join(sys, part), filepath.Join(sys, "dm-0/slaves", filepath.Base(part))))
	}
	for device, want := range map[string]string{"sda": "naa.6", "sda/sda1": "naa.6", "dm-0": "LVM-1 naa.6", "vda": "", "none": ""} {
		if got := strings.Join(serialNumbers(filepath.Join(sys, device)), " "); got != want || err != nil {
			t.Errorf("%s: got %q, want %q: %v", device, got, want, err)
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
