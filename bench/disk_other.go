//go:build !linux

package bench

// diskOf returns "": disks are measured only on Linux.
func diskOf(string) string { return "" }
