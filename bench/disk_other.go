//go:build !linux

package bench

import "os"

// diskOf returns "": disks are measured only on Linux.
func diskOf(string) string { return "" }

// bypassCache returns false: direct I/O is used only on Linux.
func bypassCache(*os.File) bool { return false }

func syncData(file *os.File) error { return file.Sync() }

// evict does nothing: files are removed from the page cache only on Linux.
func evict(*os.File) error { return nil }

const plainCopy = "cp -R"
