package replication

import (
	"sync"
	"sync/atomic"
)

// fatalState stops a Raft instance after a disk error. It calls Fatal, and blocks the goroutine that met the
// error until the instance is closed, so that Raft cannot continue as if the operation had succeeded. (In a
// real process Fatal does not return. In tests and simulations it does, and the node's goroutines must still
// end.)
type fatalState struct {
	fatal     func(error)
	starting  atomic.Bool // NewRaft is running: its goroutine must not block, since it is the one that would close the instance
	mu        sync.Mutex  // guards firstErr
	firstErr  error
	unblocked chan struct{} // closed when the instance no longer sends or receives messages
	once      sync.Once
}

func newFatalState(fatal func(error)) *fatalState {
	return &fatalState{fatal: fatal, unblocked: make(chan struct{})}
}

// failAndBlock reports the error and blocks until unblock is called.
func (f *fatalState) failAndBlock(err error) {
	f.mu.Lock()
	if f.firstErr == nil {
		f.firstErr = err
	}
	f.mu.Unlock()
	f.fatal(err)
	if !f.starting.Load() {
		<-f.unblocked
	}
}

// unblock releases all goroutines that are blocked in failAndBlock.
func (f *fatalState) unblock() { f.once.Do(func() { close(f.unblocked) }) }

// isUnblocked reports whether unblock was called, which happens when the instance shuts down.
func (f *fatalState) isUnblocked() bool {
	select {
	case <-f.unblocked:
		return true
	default:
		return false
	}
}

// err returns the first error, or nil.
func (f *fatalState) err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.firstErr
}
