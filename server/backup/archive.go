package backup

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
)

// A node sends a single backup to a client as a tar archive, whose files are the objects of one chain in
// the order in which they have to be stored. If it fails on the way, it ends with a file that has the reason.
const (
	failureName     = "error"
	archiveAttempts = 5
	maxArchivedFile = 128 << 20 // An object may have an entry of 64 MiB.
)

// WriteArchive writes a new chain with one point. check is called before each object, and ends the
// archive if it fails.
func (s *Source) WriteArchive(ctx context.Context, w io.Writer, check func() error) (err error) {
	out := &archiveWriter{archive: tar.NewWriter(w), check: check, turn: make(chan struct{}, 1)}
	c := newChain(s, out, false)
	for attempt := 1; ; attempt++ { // A cut or a snapshot fails while a leader changes.
		if _, err = c.advance(ctx); err == nil || out.err != nil || attempt == archiveAttempts || sleep.For(ctx, time.Second) != nil {
			break
		}
	}
	if err != nil {
		err = errors.Join(err, out.write(failureName, []byte(err.Error())))
	}
	return errors.Join(err, out.archive.Close())
}

type archiveWriter struct {
	turn    chan struct{} // used as a mutex; guards the fields below
	archive *tar.Writer
	check   func() error
	err     error
}

// Put implements blob.Putter.
func (a *archiveWriter) Put(_ context.Context, key string, data []byte) error {
	a.turn <- struct{}{}
	defer func() { <-a.turn }()
	if a.err == nil {
		a.err = a.check()
	}
	if a.err == nil {
		a.err = a.write(key, data)
	}
	return a.err
}

func (a *archiveWriter) write(name string, data []byte) error {
	if err := a.archive.WriteHeader(&tar.Header{Name: name, Size: int64(len(data)), Mode: 0o600, ModTime: time.Now()}); err != nil {
		return err
	}
	_, err := a.archive.Write(data)
	return err
}

// StoreArchive checks the objects of an archive and stores them. It returns their chain and its point.
// progress is told how many bytes have arrived.
func StoreArchive(ctx context.Context, store blob.Putter, r io.Reader, progress func(done int64)) (chain string, point *Point, err error) {
	u := newUploads(ctx, store, "")
	defer func() { _ = u.wait() }() // Only an error leaves uploads running.
	for archive, done := tar.NewReader(r), int64(0); ; {
		file, err := archive.Next()
		if errors.Is(err, io.EOF) && point != nil {
			return chain, point, u.wait()
		}
		if err != nil || file.Size > maxArchivedFile {
			return "", nil, fmt.Errorf("the node did not send the whole backup: %w", cmp.Or(err, tar.ErrHeader))
		}
		object := slices.Grow(u.begin()[:0], int(file.Size))[:file.Size]
		if _, err := io.ReadFull(archive, object); err != nil {
			return "", nil, fmt.Errorf("the node did not send the whole backup: %w", err)
		}
		if file.Name == failureName {
			return "", nil, fmt.Errorf("the node could not finish the backup: %s", object)
		}
		var key string
		chain, key, _ = strings.Cut(file.Name, "/")
		if !IsChainName(chain) || path.Clean(file.Name) != file.Name {
			return "", nil, fmt.Errorf("the node sent a file %q, which is not part of a backup", file.Name)
		}
		body, err := openObject(chain+"/", key, object)
		if err == nil && strings.HasPrefix(key, pointsDir) {
			err = parseJSON(file.Name, body, &point)
		}
		if err == nil && (point != nil || key == headKey) { // These objects say that the earlier ones are stored.
			err = u.wait()
		}
		if err == nil {
			err = u.start(file.Name, object)
		}
		if err != nil {
			return "", nil, err
		}
		done += file.Size
		progress(done)
	}
}
