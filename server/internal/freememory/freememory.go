// Package freememory tells how much memory a cache may use on Linux without putting the machine or
// the process's control groups (version 1 or 2, mounted at /sys/fs/cgroup) under pressure.
package freememory

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

const (
	// A tenth of the machine and of each control group, and at least minReserve, stays free for
	// what processes allocate between two measurements.
	reserveDivisor = 10
	minReserve     = 512 << 20

	// A cache takes a third of what would be spare without it. Caches that share a machine then
	// converge on equal sizes without knowing of each other.
	shareDivisor = 3
	// stepDivisor is how many caches can act on the same measurement without using the reserve.
	stepDivisor = 9
)

// Share returns the size that a cache may have until the next measurement, given the bytes that it
// holds and the result of Spare.
func Share(spare, held int64) int64 {
	return max(0, min((spare+held)/shareDivisor, held+spare/stepDivisor))
}

// Spare returns the available bytes beyond the reserve under the tightest limit. It is negative if
// the reserve is in use. root is the root of the file system.
func Spare(root fs.FS) (int64, error) {
	total, totalErr := readNumber(root, "proc/meminfo", "MemTotal:")
	available, availableErr := readNumber(root, "proc/meminfo", "MemAvailable:")
	if err := errors.Join(totalErr, availableErr); err != nil {
		return 0, err
	}
	total, available = total<<10, available<<10
	spare := min(available-reserve(total), spareAddresses(root))
	return tightest(root, spare, func(h *hierarchy, group string) (int64, error) { return h.spare(root, group, total) })
}

// spareAddresses is Spare for the limit that "ulimit -v" sets. A cache must stop well before the system refuses
// it a mapping, because the Go runtime ends the process if it is refused one too.
func spareAddresses(root fs.FS) int64 {
	limit, err := readNumber(root, "proc/self/limits", "Max address space")
	if err != nil { // It is usually "unlimited".
		return math.MaxInt64
	}
	mapped, _ := readNumber(root, "proc/self/status", "VmSize:") // Linux has this line wherever it has the limits.
	return limit - mapped<<10 - reserve(limit)
}

// Limit returns the machine's memory or the tightest limit of a control group, or math.MaxInt64 if that is unknown.
func Limit(root fs.FS) int64 {
	total, totalErr := readNumber(root, "proc/meminfo", "MemTotal:")
	limit, err := tightest(root, total<<10, func(h *hierarchy, group string) (int64, error) { return h.limit(root, group, total<<10) })
	if totalErr != nil || err != nil {
		return math.MaxInt64
	}
	return limit
}

// tightest returns the least of a number of bytes and of a measure of each of the process's control groups.
func tightest(root fs.FS, least int64, measure func(h *hierarchy, group string) (int64, error)) (int64, error) {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	for line := range strings.Lines(string(groups)) {
		h, group := parseMembership(line)
		if h == nil {
			continue
		}
		// Every ancestor's limit applies. A container may see only its own group, as the root.
		for ; ; group = path.Dir(group) {
			bytes, err := measure(h, group)
			if err != nil {
				return 0, err
			}
			if least = min(least, bytes); group == "/" {
				break
			}
		}
	}
	return least, nil
}

func reserve(total int64) int64 { return max(total/reserveDivisor, minReserve) }

// A hierarchy names the files of one version of the memory controller.
type hierarchy struct {
	mount  string
	limits []string
	usage  string
	prefix string // of the keys in memory.stat
}

// parseMembership parses a line of /proc/self/cgroup. It returns nil for other controllers.
func parseMembership(line string) (h *hierarchy, group string) {
	_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
	controllers, group, _ := strings.Cut(rest, ":")
	switch {
	case controllers == "":
		h = &hierarchy{"sys/fs/cgroup", []string{"memory.max", "memory.high"}, "memory.current", ""}
	case slices.Contains(strings.Split(controllers, ","), "memory"):
		h = &hierarchy{"sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}, "memory.usage_in_bytes", "total_"}
	}
	return h, path.Join("/", group)
}

// limit is Limit for one group. It returns the machine's memory if the group has no lower limit.
func (h *hierarchy) limit(root fs.FS, group string, machine int64) (int64, error) {
	dir, limit := path.Join(h.mount, group), machine
	for _, name := range h.limits {
		switch n, err := readNumber(root, path.Join(dir, name), ""); {
		case err == nil:
			limit = min(limit, n)
		case !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errUnlimited):
			return 0, err
		}
	}
	// Version 1 also reports the limits of the ancestors that a container cannot see.
	if n, err := readNumber(root, path.Join(dir, "memory.stat"), "hierarchical_memory_limit "); err == nil {
		limit = min(limit, n)
	}
	return limit, nil
}

// spare is Spare for one group. It returns the machine's memory if the group has no lower limit.
func (h *hierarchy) spare(root fs.FS, group string, machine int64) (int64, error) {
	limit, err := h.limit(root, group, machine)
	if err != nil || limit == machine {
		return limit, err
	}
	dir := path.Join(h.mount, group)
	usage, err := readNumber(root, path.Join(dir, h.usage), "")
	// As in MemAvailable, all of the page cache counts as free, or one repeated replay would starve the caller.
	var reclaimable int64
	for _, key := range []string{"inactive_file ", "active_file "} {
		cached, _ := readNumber(root, path.Join(dir, "memory.stat"), h.prefix+key) // 0 is the safe guess.
		reclaimable += cached
	}
	return limit - usage + reclaimable - reserve(limit), err
}

var errUnlimited = errors.New("no limit")

// readNumber returns the number that follows a prefix at the start of a line.
func readNumber(root fs.FS, name, prefix string) (int64, error) {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			word, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			if word == "max" {
				return 0, errUnlimited
			}
			if n, err := strconv.ParseInt(word, 10, 64); err == nil {
				return n, nil
			}
		}
	}
	return 0, fmt.Errorf("%s has no number after %q", name, prefix)
}
