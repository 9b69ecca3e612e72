package blob

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"syscall"
)

// maxMountCalls bounds the threads and buffers that a hung file system can hold.
const maxMountCalls = 64

// A mount is a directory whose system calls may never return, as on NFS without its server. An abandoned
// call goes on in the background, so it works on a buffer of its own.
type mount struct {
	dir     Directory
	calls   chan struct{} // has an element for each running call
	buffers sync.Pool     // of *[]byte
}

// Interruptible returns a store whose requests end with their context, also if a directory hangs.
func Interruptible(s Store) Store {
	if dir, ok := s.(Directory); ok {
		return newMount(dir)
	}
	return s
}

func newMount(dir Directory) *mount {
	return &mount{dir: dir, calls: make(chan struct{}, maxMountCalls), buffers: sync.Pool{New: func() any { return new([]byte) }}}
}

// await runs a call in the background. After an error, the call may still be running.
func (m *mount) await(ctx context.Context, call func() error) error {
	if err := whyEnded(ctx); err != nil {
		return err
	}
	done := make(chan error, 1)
	select {
	case m.calls <- struct{}{}:
		go func() { // It ends with its system calls, which nothing can interrupt.
			done <- call()
			<-m.calls
		}()
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return explainAccess(err)
	case <-ctx.Done():
		return fmt.Errorf("the directory %s has not responded: %w", m.dir, whyEnded(ctx))
	}
}

func explainAccess(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w (all nodes need the user ID that owns the directory and its files; this one has %d)", err, os.Geteuid())
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w (mount it for writing, and under systemd add it to ReadWritePaths)", err)
	}
	return err
}

// Put implements Store. An abandoned upload removes its file, which may have data that is erased by then.
func (m *mount) Put(ctx context.Context, key string, data []byte) error {
	own := m.buffers.Get().(*[]byte)
	*own = append((*own)[:0], data...)
	return m.await(ctx, func() error {
		defer m.buffers.Put(own)
		return m.dir.put(ctx, key, *own, ctx.Err)
	})
}

// Get implements Store.
func (m *mount) Get(ctx context.Context, key string, buffer []byte) ([]byte, error) {
	own := m.buffers.Get().(*[]byte)
	if err := m.await(ctx, func() (err error) { *own, err = m.dir.Get(ctx, key, *own); return err }); err != nil {
		return nil, err
	}
	defer m.buffers.Put(own)
	return append(buffer[:0], *own...), nil
}

// GetRange implements Store.
func (m *mount) GetRange(ctx context.Context, key string, offset int64, buffer []byte) error {
	own := m.buffers.Get().(*[]byte)
	*own = slices.Grow((*own)[:0], len(buffer))[:len(buffer)]
	if err := m.await(ctx, func() error { return m.dir.GetRange(ctx, key, offset, *own) }); err != nil {
		return err
	}
	copy(buffer, *own)
	m.buffers.Put(own)
	return nil
}

// List implements Store.
func (m *mount) List(ctx context.Context, dir string) ([]Entry, error) {
	var entries []Entry
	if err := m.await(ctx, func() (err error) { entries, err = m.dir.List(ctx, dir); return err }); err != nil {
		return nil, err
	}
	return entries, nil
}

// Delete implements Store.
func (m *mount) Delete(ctx context.Context, key string) error {
	return m.await(ctx, func() error { return m.dir.Delete(ctx, key) })
}
