package tier

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/stela-db/stela/log/record"
)

// A stopped cluster leaves no marks, so its copy has to leave a foreign one itself. A cluster counts as a
// copy if a majority of its data directories have moved at once, since fewer could not run on their own.

// inodeFile is a file in the data directory that says where it is, which is wrong in a copy.
const inodeFile = "inode"

// A place is the inode of inodeFile, the path of the data directory, and the machine's ID. A part that is
// unknown is empty. Release 0.4 has stored further parts, which are ignored.
type place [3]string

func (p place) contradicts(other place) bool {
	for i := range p {
		if p[i] != other[i] && p[i] != "" && other[i] != "" {
			return true
		}
	}
	return false
}

// readPlaces returns where a data directory says that it is, and where it really is.
func readPlaces(dir string) (stored, actual place, err error) {
	content, err := os.ReadFile(filepath.Join(dir, inodeFile))
	if err != nil {
		return stored, actual, err
	}
	copy(stored[:], strings.Split(string(content), "\n"))
	path, err := filepath.Abs(dir)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	var stat syscall.Stat_t
	err = errors.Join(err, syscall.Stat(filepath.Join(dir, inodeFile), &stat))
	machine, _ := os.ReadFile("/etc/machine-id") // Most containers have none.
	return stored, place{fmt.Sprintf("%020d", stat.Ino), strconv.Quote(path), strings.Join(strings.Fields(string(machine)), "")}, err
}

// hasMoved is also true if the file cannot be read. storePlace then reports the error.
func hasMoved(dir string) bool {
	stored, actual, err := readPlaces(dir)
	return !errors.Is(err, os.ErrNotExist) && (err != nil || actual.contradicts(stored))
}

// storePlace overwrites the file, because a new one would have another inode.
func storePlace(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, inodeFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	stored, actual, err := readPlaces(dir)
	if err != nil || stored == actual {
		return err
	}
	n, err := f.WriteString(strings.Join(actual[:], "\n") + "\n")
	return errors.Join(err, f.Truncate(int64(n)), f.Sync())
}

// isCopy reports whether most voters have moved. It fails if that depends on voters whose state is unknown.
func isCopy(voters []int32, states map[int32]nodeState) (bool, error) {
	moved, silent := 0, []int32(nil)
	for _, node := range voters {
		if state, known := states[node]; !known {
			silent = append(silent, node)
		} else if state.moved {
			moved++
		}
	}
	majority := len(voters)/2 + 1
	if moved < majority && moved+len(silent) >= majority {
		return false, fmt.Errorf("this node has moved, and deletes nothing until node %d shows that the cluster is no copy; start that node, or run 'stela tier adopt'", silent[0])
	}
	return moved >= majority, nil
}

// settle accepts the data directory's present place. If the cluster may be a copy and turns out to be
// one, it first leaves a foreign mark for each shard.
func (t *Tier) settle(ctx context.Context, mayBeCopy bool) (err error) {
	if t.config.DataDir == "" {
		return nil
	}
	select {
	case t.settling <- struct{}{}:
		defer func() { <-t.settling }()
	case <-ctx.Done():
		return ctx.Err()
	}
	copied := false
	if mayBeCopy && t.moved.Load() {
		copied, err = isCopy(t.config.Replication.Roster().Voters(), t.exchangeStates(ctx, false))
	}
	for shard := 1; copied && err == nil && shard <= t.config.Replication.Shards(); shard++ {
		err = t.config.Store.Put(ctx, marksDir(record.Shard(shard))+"copied-data-directory", t.markContent())
	}
	if err == nil {
		err = storePlace(t.config.DataDir)
	}
	if err == nil {
		t.moved.Store(false)
	}
	return err
}
