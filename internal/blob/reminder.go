package blob

import (
	"context"
	"sync"
)

// A Reminder lets a node remember across restarts that a location has had the cluster's objects. Only that
// tells an empty mount point from a new location. It is safe for concurrent use.
type Reminder struct {
	dir            Directory
	file, location string

	mu  sync.Mutex // guards set and the file
	set bool
}

// OpenReminder reads a file in a directory, which counts only if it names the location. If the directory
// is "", the reminder lasts as long as the process.
func OpenReminder(dir, file, location string) *Reminder {
	r := &Reminder{dir: Directory(dir), file: file, location: location}
	if dir != "" {
		content, err := r.dir.Get(context.Background(), file, nil)
		r.set = err == nil && string(content) == location
	}
	return r
}

// IsSet reports whether the location should have the cluster's objects.
func (r *Reminder) IsSet() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.set
}

// Set changes the reminder. After an error it is unchanged.
func (r *Reminder) Set(ctx context.Context, set bool) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case set == r.set || r.dir == "":
	case set:
		err = r.dir.Put(ctx, r.file, []byte(r.location))
	default:
		err = r.dir.Delete(ctx, r.file)
	}
	if err == nil {
		r.set = set
	}
	return err
}
