package tier

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/stela-db/stela/log/record"
)

// inodeFile is a file in the data directory that says where it is, which is wrong in a copy.
const inodeFile = "inode"

// A place tells a data directory from its copies. A copy of the files has another inode. A clone of the volume
// keeps that, but has another serial number, path, machine or address. The host name is
// left out, because a container gets a new one with each upgrade. A part that is unknown is empty.
type place [5]string

func (t *Tier) placeOf(f *os.File) (place, error) {
	var stat syscall.Stat_t
	path, err := filepath.Abs(t.config.DataDir)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	err = errors.Join(err, syscall.Fstat(int(f.Fd()), &stat))
	machine, _ := os.ReadFile("/etc/machine-id") // Most containers have none.
	address := t.config.Replication.Addresses()[t.config.Node]
	return place{fmt.Sprintf("%020d", stat.Ino), strconv.Quote(path), strings.Join(strings.Fields(string(machine)), ""), address, volumeOf(f)}, err
}

func (p place) contradicts(other place) bool {
	for i := range p {
		if p[i] != other[i] && p[i] != "" && other[i] != "" {
			return true
		}
	}
	return false
}

func (t *Tier) checkOwnerAndCopy(ctx context.Context, id string) error {
	if err := CheckOwner(ctx, t.config.Store, id); err != nil || t.config.DataDir == "" || t.checkedCopy.Load() {
		return err
	}
	return t.markIfCopied(ctx)
}

// markIfCopied leaves a foreign mark for each shard, once, if the data directory is a copy. The original may
// be stopped, and then leaves none itself.
func (t *Tier) markIfCopied(ctx context.Context) (err error) {
	f, err := os.OpenFile(filepath.Join(t.config.DataDir, inodeFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, f.Close())
		t.checkedCopy.Store(err == nil)
	}()
	content, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	var stored place
	copy(stored[:], strings.Split(string(content), "\n"))
	actual, err := t.placeOf(f)
	if err != nil || actual == stored {
		return err
	}
	for shard := 1; actual.contradicts(stored) && shard <= t.config.Replication.Shards(); shard++ {
		if err := t.config.Store.Put(ctx, marksDir(record.Shard(shard))+"copied-data-directory", t.markContent()); err != nil {
			return err
		}
	}
	content = []byte(strings.Join(actual[:], "\n") + "\n")
	_, err = f.WriteAt(content, 0)
	return errors.Join(err, f.Truncate(int64(len(content))), f.Sync())
}
