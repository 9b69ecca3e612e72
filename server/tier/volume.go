package tier

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// These file systems clone without a new device, and give each clone an ID that lasts.
const (
	magicBtrfs = 0x9123683e
	magicZFS   = 0x2fc12fc1
)

// volumeOf names the volume that has a file, as far as Linux knows it. The name comes from outside the
// volume's blocks, so an image of the whole machine has another one.
func volumeOf(f *os.File) string {
	var file syscall.Stat_t
	var system syscall.Statfs_t
	if syscall.Fstat(int(f.Fd()), &file) != nil || syscall.Fstatfs(int(f.Fd()), &system) != nil {
		return ""
	}
	if magic := uint32(system.Type); magic == magicBtrfs || magic == magicZFS {
		return fmt.Sprint(system.Fsid)
	}
	major, minor := file.Dev>>8&0xfff, file.Dev&0xff|file.Dev>>12&0xfff00
	return strings.Join(serialNumbers(fmt.Sprintf("/sys/dev/block/%d:%d", major, minor)), " ")
}

// serialNumbers identifies a block device in sysfs, and the devices that it consists of.
func serialNumbers(link string) (serials []string) {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, "partition")); err == nil {
		dir = filepath.Dir(dir)
	}
	for _, name := range []string{"wwid", "device/wwid", "serial", "device/image_id", "dm/uuid", "loop/backing_file"} {
		content, _ := os.ReadFile(filepath.Join(dir, name)) // Each driver has its own.
		if serials = strings.Fields(string(content)); len(serials) > 0 {
			break
		}
	}
	parts, _ := os.ReadDir(filepath.Join(dir, "slaves")) // A plain disk has none.
	for _, part := range parts {
		serials = append(serials, serialNumbers(filepath.Join(dir, "slaves", part.Name()))...)
	}
	slices.Sort(serials) // The devices' names, and the number of paths to each, change between boots.
	return slices.Compact(serials)
}
