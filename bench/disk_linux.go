package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// diskOf returns the name in /proc/diskstats of the disk with a directory, or ""
// if the directory is not on a disk.
func diskOf(folder string) string {
	var stat syscall.Stat_t
	if err := syscall.Stat(folder, &stat); err != nil {
		return ""
	}
	link := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	device, err := filepath.EvalSymlinks(link)
	if err != nil {
		return ""
	}
	if _, err := os.Stat(filepath.Join(device, "partition")); err == nil {
		device = filepath.Dir(device) // Flushes are counted for whole disks only.
	}
	return filepath.Base(device)
}

// bypassCache turns on direct I/O for a file, and reports whether its file system supports that.
func bypassCache(file *os.File) bool {
	_, err := unix.FcntlInt(file.Fd(), unix.F_SETFL, unix.O_DIRECT)
	return err == nil
}

// syncData syncs a file without its timestamps.
func syncData(file *os.File) error {
	return os.NewSyscallError("fdatasync", unix.Fdatasync(int(file.Fd())))
}

// evict removes a file from the page cache.
func evict(file *os.File) error {
	if err := syncData(file); err != nil { // Dirty pages would stay.
		return err
	}
	return os.NewSyscallError("fadvise", unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
}

// plainCopy copies the bytes of a directory, even on a file system that could share them.
const plainCopy = "cp -R --reflink=never"
