package blob

import (
	"context"
	"path/filepath"
	"strings"
	"time"
)

// linkTimeout keeps a hung directory from holding up the start of a node.
const linkTimeout = 2 * time.Second

// Overlap reports whether one store lies within the other, as far as their names tell. Either may be nil.
func Overlap(a, b Store) bool {
	if a == nil || b == nil {
		return false
	}
	x, y := fullName(a), fullName(b)
	return x != "" && y != "" && (strings.HasPrefix(x, y) || strings.HasPrefix(y, x))
}

func fullName(s Store) string {
	switch s := s.(type) {
	case *bucket:
		return "s3://" + s.endpoint.Host + "/" + s.name + "/" + s.prefix
	case *mount:
		return fullName(s.dir)
	case Directory:
		path, _ := filepath.Abs(string(s)) // If that fails, so do all requests.
		ctx, cancel := context.WithTimeout(context.Background(), linkTimeout)
		defer cancel()
		var resolved string
		if newMount(s).await(ctx, func() error { resolved = resolveLinks(path); return nil }) == nil {
			path = resolved
		}
		return strings.TrimSuffix(path, "/") + "/"
	}
	return ""
}

// resolveLinks follows the links in the part of a path that exists.
func resolveLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil || path == filepath.Dir(path) {
		return resolved
	}
	return filepath.Join(resolveLinks(filepath.Dir(path)), filepath.Base(path))
}

// Parent returns the store one level above, or nil if there is none.
func Parent(s Store) Store {
	if b, ok := s.(*bucket); ok {
		if b.prefix == "" {
			return nil
		}
		parent := &bucket{bucketSettings: b.bucketSettings}
		parent.prefix = b.prefix[:strings.LastIndex(strings.TrimSuffix(b.prefix, "/"), "/")+1]
		parent.region.Store(b.region.Load())
		return parent
	}
	if dir := filepath.Clean(fullName(s)); dir != filepath.Dir(dir) {
		return Directory(filepath.Dir(dir))
	}
	return nil
}
