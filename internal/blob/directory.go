package blob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/stela-db/stela/internal/private"
)

// partialPrefix begins the names of files that are being written, or whose writer has crashed.
const partialPrefix = ".partial-"

// IsPartial reports whether a listed name is that of an unfinished Put.
func IsPartial(name string) bool { return strings.HasPrefix(name, partialPrefix) }

// IsPartialOf reports whether a listed key belongs to an unfinished Put of another key.
func IsPartialOf(listed, key string) bool {
	dir, name := path.Split(key)
	return strings.HasPrefix(listed, dir+partialPrefix+name)
}

// WholeKey returns the key that a listed one has once its Put is finished.
func WholeKey(listed string) string {
	dir, name := path.Split(listed)
	if end := strings.LastIndex(name, "-"); IsPartial(name) && end > len(partialPrefix) {
		return dir + name[len(partialPrefix):end]
	}
	return listed
}

// A Directory is a store with one file for each object. Only its owner can read the files.
type Directory string

func (d Directory) path(key string) string { return filepath.Join(string(d), filepath.FromSlash(key)) }

// Put implements Store.
func (d Directory) Put(ctx context.Context, key string, data []byte) error {
	return d.put(ctx, key, data, func() error { return nil })
}

// put discards the written file if mayFinish fails.
func (d Directory) put(ctx context.Context, key string, data []byte, mayFinish func() error) error {
	if err := checkKey(key); err != nil {
		return err
	}
	dir := filepath.Dir(d.path(key))
	if err := makeDirectory(dir); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, partialPrefix+path.Base(key)+"-")
	if err != nil {
		return err
	}
	if err = errors.Join(writeInSteps(ctx, f, data), f.Close(), mayFinish()); err == nil {
		err = os.Rename(f.Name(), d.path(key))
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	NoteProgress(ctx, 0)
	return syncDirectory(dir)
}

// writeInSteps writes and syncs data. Paced uploads take turns, one step each.
func writeInSteps(ctx context.Context, f *os.File, data []byte) error {
	for p := paceOf(ctx); p != nil && len(data) > StepBytes; p, data = paceOf(ctx), data[StepBytes:] {
		p.turn <- struct{}{}
		start := time.Now()
		err := writeAndSync(f, data[:StepBytes])
		NoteProgress(ctx, StepBytes)
		Rest(ctx, start)
		if <-p.turn; err != nil {
			return err
		}
	}
	return writeAndSync(f, data)
}

func writeAndSync(f *os.File, data []byte) error {
	if _, err := f.Write(data); err != nil {
		return err
	}
	return f.Sync()
}

// makeDirectory durably creates a directory and its parents.
func makeDirectory(dir string) error {
	err := os.Mkdir(dir, private.DirMode)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		if err = makeDirectory(parent); err == nil {
			err = os.Mkdir(dir, private.DirMode)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return syncDirectory(filepath.Dir(dir))
}

func syncDirectory(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d Directory) open(key string) (*os.File, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	f, err := os.Open(d.path(key))
	if isMissing(err) {
		return nil, fmt.Errorf("%s: %w", key, ErrNotFound)
	}
	return f, err
}

// GetRange implements Store.
func (d Directory) GetRange(ctx context.Context, key string, offset int64, buffer []byte) error {
	f, err := d.open(key)
	if err != nil {
		return err
	}
	defer f.Close()
	NoteProgress(ctx, 0)
	_, err = io.ReadFull(steppedReader{ctx, io.NewSectionReader(f, offset, int64(len(buffer)))}, buffer)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%s: %w", key, ErrTooShort)
	}
	return err
}

// Get implements Store.
func (d Directory) Get(ctx context.Context, key string, buffer []byte) ([]byte, error) {
	f, err := d.open(key)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return readAll(steppedReader{ctx, f}, info.Size(), buffer)
}

// isMissing also accepts the error for a key below another object, which a bucket does not tell apart.
func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// maxObjectBytes keeps a foreign object from exhausting the memory.
const maxObjectBytes = 1 << 30

// readAll reads an object. Its size is negative if it is unknown, as in a chunked response.
func readAll(r io.Reader, size int64, buffer []byte) (_ []byte, err error) {
	if size < 0 {
		all := bytes.NewBuffer(buffer[:0])
		if size, err = all.ReadFrom(io.LimitReader(r, maxObjectBytes+1)); size <= maxObjectBytes {
			return all.Bytes(), err
		}
	}
	if size > maxObjectBytes {
		return nil, fmt.Errorf("an object of %d bytes is too large to be one of Stela's", size)
	}
	buffer = slices.Grow(buffer[:0], int(size))[:size]
	_, err = io.ReadFull(r, buffer)
	return buffer, err
}

// List implements Store. It includes partial files, so that they are deleted with their neighbours.
func (d Directory) List(ctx context.Context, dir string) ([]Entry, error) {
	if err := checkDirectory(dir); err != nil {
		return nil, err
	}
	files, err := os.ReadDir(d.path(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var entries []Entry
	for _, file := range files {
		NoteProgress(ctx, 0)
		switch info, err := os.Stat(d.path(dir + file.Name())); {
		case errors.Is(err, fs.ErrNotExist): // It was just renamed or deleted.
		case err != nil:
			return nil, err
		case info.IsDir():
			entries = append(entries, Entry{Name: file.Name() + "/"})
		default:
			entries = append(entries, Entry{file.Name(), info.Size()})
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries, nil
}

// Delete implements Store. It also removes the directories that become empty, as a bucket does.
func (d Directory) Delete(ctx context.Context, key string) error {
	if err := checkKey(key); err != nil {
		return err
	}
	if err := os.Remove(d.path(key)); err != nil && !isMissing(err) {
		return err
	}
	NoteProgress(ctx, 0)
	// os.Remove would also remove a file, or a link to a directory that is not empty.
	for dir := path.Dir(key); dir != "." && syscall.Rmdir(d.path(dir)) == nil; {
		dir = path.Dir(dir)
	}
	return nil
}
