package tier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/stela-db/stela/log/record"
)

// inodeFile is a file in the data directory that holds its own inode number, which is wrong in a copy.
const inodeFile = "inode"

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
	var stat syscall.Stat_t
	stored, err := io.ReadAll(f)
	err = errors.Join(err, syscall.Fstat(int(f.Fd()), &stat))
	actual := fmt.Appendf(nil, "%020d\n", stat.Ino)
	if err != nil || bytes.HasPrefix(stored, actual) {
		return err
	}
	for shard := 1; len(stored) > 0 && shard <= t.config.Replication.Shards(); shard++ {
		if err := t.config.Store.Put(ctx, marksDir(record.Shard(shard))+"copied-data-directory", t.markContent()); err != nil {
			return err
		}
	}
	_, err = f.WriteAt(actual, 0)
	return errors.Join(err, f.Sync())
}
