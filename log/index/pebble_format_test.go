package index

import "testing"

func TestPebbleFormatIsTheReleasedOne(t *testing.T) {
	if pebbleFormat != 24 {
		t.Errorf("format %d would keep users from returning to the previous release", pebbleFormat)
	}
}
