package server

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/replication"
)

// FencedError is returned by New and Run, and passed to Config.Fatal, once another cluster has taken over from
// the node's. The directory stays unusable until LiftFence or SetAside.
type FencedError = replication.FencedError

// MustStayDown reports whether an error of New or Run is the result of a take-over, which only an operator can
// resolve. A supervisor should not start such a node again.
func MustStayDown(err error) bool {
	_, isFenced := errors.AsType[*FencedError](err)
	return isFenced || errors.Is(err, replication.ErrFormerClusterWorks) || errors.Is(err, replication.ErrSetAside)
}

// checkMayStart returns an error if a take-over keeps the node from starting.
func (c *Config) checkMayStart() error {
	err := cmp.Or(replication.CheckNotSettingAside(c.Storage, c.Data), replication.CheckNotFenced(c.Storage, c.Data))
	if err == nil && len(c.Join) == 0 {
		return replication.CheckMayFound(c.Storage, c.Data)
	}
	return err
}

// LiftFence lets a fenced node start again as a member of its former cluster, as after a mistaken take-over. It
// is fenced again if it still finds the other cluster. A nil storage is the operating system's.
func LiftFence(storage log.FS, data string) error {
	return withStopped(storage, data, func(fs log.FS) error { return replication.LiftFence(fs, data) })
}

// SetAside moves the data of a stopped node to a new subdirectory, whose path it returns, and deletes nothing. The
// node then starts only with Config.Join. A nil storage is the operating system's.
func SetAside(storage log.FS, data string) (path string, err error) {
	err = withStopped(storage, data, func(fs log.FS) (err error) {
		path, err = replication.SetAside(fs, data, time.Now())
		return err
	})
	return path, err
}

func withStopped(fs log.FS, data string, change func(log.FS) error) error {
	if fs == nil {
		fs = log.OSFS()
	}
	if _, err := fs.Stat(data); err != nil {
		return err
	}
	lock, err := lockData(fs, data)
	if err != nil {
		return err
	}
	return errors.Join(change(fs), lock.Close())
}

// lockData keeps other processes out of a data directory until the result is closed.
func lockData(fs log.FS, data string) (io.Closer, error) {
	lock, err := fs.Lock(fs.PathJoin(data, "LOCK"))
	if err != nil {
		return nil, fmt.Errorf("data directory %s is in use by another process, or cannot be locked: %w", data, err)
	}
	return lock, nil
}
