package bench

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// ticksPerSecond is the unit of CPU time in /proc, the same on every Linux (USER_HZ).
	ticksPerSecond = 100
	// sectorBytes is the unit of /proc/diskstats, whatever the disk's sector size is.
	sectorBytes = 512
	megabyte    = 1e6
	gigabyte    = 1e9
)

// A kernel reads Linux's counters. On other systems they are zero, and
// figures that need them are left out.
type kernel struct {
	root string // "/proc", or a test's directory
}

// machineCPU has the CPU-seconds of all cores since boot.
type machineCPU struct{ busy, stolen, total float64 }

// CPU reads /proc/stat. Waiting for disks and time that the hypervisor took ("stolen") do not count as busy.
func (k kernel) CPU() machineCPU {
	line, _, _ := strings.Cut(k.read("stat"), "\n")
	var cpu machineCPU
	for i, text := range strings.Fields(line) {
		ticks, err := strconv.ParseFloat(text, 64)
		if err != nil || i > 8 { // guest time is in user time already
			continue
		}
		seconds := ticks / ticksPerSecond
		cpu.total += seconds
		switch i {
		case 1, 2, 3, 6, 7: // user, nice, system, irq, softirq
			cpu.busy += seconds
		case 8:
			cpu.stolen += seconds
		}
	}
	return cpu
}

// ProcessCPU returns the CPU-seconds of processes and their descendants. A descendant that has exited is
// included once its parent has waited for it.
func (k kernel) ProcessCPU(pids []int) float64 {
	seconds := 0.0
	for _, pid := range k.tree(pids) {
		fields := k.processStat(pid)
		if len(fields) < 15 {
			continue
		}
		for _, text := range fields[11:15] { // utime, stime, and those of children that have exited
			ticks, _ := strconv.ParseFloat(text, 64) // The kernel writes numbers.
			seconds += ticks / ticksPerSecond
		}
	}
	return seconds
}

// processStat returns the fields of /proc/PID/stat from the state on.
func (k kernel) processStat(pid int) []string {
	text := k.read(strconv.Itoa(pid), "stat")
	return strings.Fields(text[strings.LastIndexByte(text, ')')+1:])
}

// Memory returns the resident memory of one node: that of a process, or of a process and its
// descendants, where shared memory is counted once.
func (k kernel) Memory(pid int) int64 {
	tree := k.tree([]int{pid})
	if len(tree) == 1 {
		return k.field("VmRSS:", strconv.Itoa(pid), "status")
	}
	var bytes int64
	for _, member := range tree {
		bytes += k.field("Pss:", strconv.Itoa(member), "smaps_rollup")
	}
	return bytes
}

// LargestMemory returns the Memory of the largest node.
func (k kernel) LargestMemory(pids []int) int64 {
	var largest int64
	for _, pid := range pids {
		largest = max(largest, k.Memory(pid))
	}
	return largest
}

// tree returns the processes and all their descendants.
func (k kernel) tree(pids []int) []int {
	all := append([]int(nil), pids...)
	for i := 0; i < len(all); i++ {
		pid := strconv.Itoa(all[i])
		for text := range strings.FieldsSeq(k.read(pid, "task", pid, "children")) {
			if child, err := strconv.Atoi(text); err == nil {
				all = append(all, child)
			}
		}
	}
	return all
}

// Unwritten returns the size of the dirty pages in the page cache.
func (k kernel) Unwritten() int64 {
	return k.field("Dirty:", "meminfo") + k.field("Writeback:", "meminfo")
}

// field returns a value of a file of lines such as "VmRSS:  123 kB", in bytes.
func (k kernel) field(name string, path ...string) int64 { return k.count(name, path...) << 10 }

// count is like field, but returns the number as it is.
func (k kernel) count(name string, path ...string) int64 {
	for line := range strings.Lines(k.read(path...)) {
		if value, ok := strings.CutPrefix(line, name); ok {
			n, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 10, 64) // Zero means unknown.
			return n
		}
	}
	return 0
}

// diskCounts has the counters of one disk since boot.
type diskCounts struct {
	writtenBytes int64
	flushes      int64
	reads        int64
}

// Disk reads the counters of a disk from /proc/diskstats. For "" they are zero.
func (k kernel) Disk(name string) diskCounts {
	var counts diskCounts
	if name == "" {
		return counts
	}
	for line := range strings.Lines(k.read("diskstats")) {
		fields := strings.Fields(line)
		if len(fields) < 10 || fields[2] != name {
			continue
		}
		sectors, _ := strconv.ParseInt(fields[9], 10, 64) // The kernel writes numbers.
		counts.writtenBytes = sectors * sectorBytes
		counts.reads, _ = strconv.ParseInt(fields[3], 10, 64)
		if len(fields) >= 19 { // since Linux 5.5
			counts.flushes, _ = strconv.ParseInt(fields[18], 10, 64)
		}
	}
	return counts
}

// read returns the text of a file, or "" if it cannot be read: the process may have exited, or the
// system may not be Linux.
func (k kernel) read(path ...string) string {
	text, err := os.ReadFile(filepath.Join(append([]string{k.root}, path...)...))
	if err != nil {
		return ""
	}
	return string(text)
}

// processCPUSeconds returns the CPU-seconds of this process.
func processCPUSeconds() float64 { return usedCPUSeconds(syscall.RUSAGE_SELF) }

// usedCPUSeconds returns the CPU-seconds of this process, or of its children that have exited.
func usedCPUSeconds(who int) float64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(who, &usage); err != nil {
		return 0
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}

// SelfCPU returns the CPU-seconds of one process without its descendants.
func (k kernel) SelfCPU(pid int) float64 {
	fields := k.processStat(pid)
	if len(fields) < 13 {
		return 0
	}
	seconds := 0.0
	for _, text := range fields[11:13] {
		ticks, _ := strconv.ParseFloat(text, 64) // The kernel writes numbers.
		seconds += ticks / ticksPerSecond
	}
	return seconds
}
