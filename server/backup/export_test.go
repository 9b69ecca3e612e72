package backup

import "testing"

// CopySmallBackupsWhole makes the restores of a test take the path of large backups.
func CopySmallBackupsWhole(t *testing.T) {
	usual := minWholeBytes
	minWholeBytes = 0
	t.Cleanup(func() { minWholeBytes = usual })
}
