// Package blob stores immutable objects in a directory or an S3-compatible bucket.
//
// It uses only the operations that all vendors implement alike: no conditional or multipart writes.
// Keys are paths with slashes, relative to the store's URL. All stores are safe for concurrent use.
package blob

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"strings"
)

// ErrNotFound is wrapped by the error for an object that does not exist.
var ErrNotFound = errors.New("no such object")

// ErrTooShort is wrapped by the error for a range that an object does not have.
var ErrTooShort = errors.New("the object is too short")

// A Putter accepts objects.
type Putter interface {
	// Put stores an object durably, whole or not at all. After an error it may still appear. Put does not
	// use data after it returns.
	Put(ctx context.Context, key string, data []byte) error
}

// A Store holds objects.
type Store interface {
	Putter
	// Get returns an object, in the memory of buffer if it fits. The caller must check it for damage.
	Get(ctx context.Context, key string, buffer []byte) ([]byte, error)
	// GetRange fills a buffer with the bytes of an object from an offset on.
	GetRange(ctx context.Context, key string, offset int64, buffer []byte) error
	// List returns what is directly below a directory, which is "" or ends with a slash, sorted by name.
	// Some vendors keep listing a directory after its last object was deleted.
	List(ctx context.Context, dir string) ([]Entry, error)
	// Delete removes an object if it exists.
	Delete(ctx context.Context, key string) error
}

// An Entry is an object, or a directory if its name ends with a slash.
type Entry struct {
	Name  string
	Bytes int64
}

// Open returns the store at a location, without accessing it. The location is a path, a file: URL or
// s3://BUCKET/PREFIX. getenv looks up the AWS variables.
func Open(location string, getenv func(string) string) (Store, error) {
	scheme, _, isURL := strings.Cut(location, "://")
	if location == "" {
		return nil, errors.New("the location is empty; name a directory or s3://BUCKET/PREFIX")
	}
	if !isURL {
		// A URL that has lost a slash must not become a directory on the very disk that is backed up.
		if word, _, found := strings.Cut(strings.ToLower(location), ":"); found && (word == "s3" || word == "file") {
			return nil, fmt.Errorf("the location's URL needs two slashes after %s:, as in s3://BUCKET/PREFIX; for a directory of that name, begin with ./", word)
		}
		return Directory(location), nil
	}
	u, err := url.Parse(location)
	switch {
	case err != nil || u.User != nil: // The location is not repeated, since it may have a secret.
		return nil, errors.New("the location's URL is malformed or has credentials; write s3://BUCKET/PREFIX, and set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	case strings.Contains(location, "#"):
		return nil, errors.New("the location's URL has a #; write %23 instead")
	case u.Scheme == "s3":
		return openBucket(u, getenv)
	case u.Scheme == "file" && u.Host == "" && (u.Path == "" || strings.Contains(location, "?")):
		return nil, errors.New("the location's file: URL has no path, or has parameters; write just the path")
	case u.Scheme == "file" && u.Host == "":
		return Directory(u.Path), nil
	case u.Scheme == "file":
		return nil, fmt.Errorf("%s names a host; write file:///PATH with three slashes, or just the path", location)
	}
	return nil, fmt.Errorf("a location cannot be at a %s: URL; name a directory or s3://BUCKET/PREFIX?endpoint=URL", scheme)
}

// checkKey rejects a key with an empty, "." or ".." element. Directories and some vendors resolve
// those, which could lead out of the store.
func checkKey(key string) error {
	if key == "." || !fs.ValidPath(key) {
		return fmt.Errorf("object %q: %w", key, fs.ErrInvalid)
	}
	return nil
}

// checkDirectory is checkKey for the argument of List.
func checkDirectory(dir string) error {
	if dir == "" {
		return nil
	}
	return checkKey(strings.TrimSuffix(dir, "/"))
}
