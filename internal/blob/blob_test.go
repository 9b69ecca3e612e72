package blob_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/tests/testbucket"
)

// pageSize is the most entries that S3 lists in one response.
const pageSize = 1000

func TestDirectory(t *testing.T) {
	root := t.TempDir()
	checkContract(t, func(prefix string) blob.Store { return open(t, filepath.Join(root, prefix), nil) })
}

func TestInterruptibleDirectory(t *testing.T) {
	root := t.TempDir()
	checkContract(t, func(prefix string) blob.Store { return blob.Interruptible(open(t, filepath.Join(root, prefix), nil)) })
}

func TestFake(t *testing.T) { checkBucket(t, testbucket.NewFake(t).Bucket, "AWS_ACCESS_KEY_ID") }

func TestSeaweedFS(t *testing.T) {
	checkBucket(t, testbucket.NewSeaweedFS(t), "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
}

// checkBucket takes the credentials that the server verifies.
func checkBucket(t *testing.T, bucket testbucket.Bucket, verified ...string) {
	checkContract(t, func(prefix string) blob.Store { return open(t, bucket.URL(prefix), bucket.Getenv) })
	t.Run("missing bucket", func(t *testing.T) {
		// Put is left out, because SeaweedFS lets an administrator's upload create the bucket.
		checkFailures(t, open(t, "s3://missing/prefix", bucket.Getenv), "bucket missing does not exist at 127.0.0.1:", "List", "Get", "Delete")
	})
	for _, name := range verified {
		t.Run("wrong "+name, func(t *testing.T) {
			checkFailures(t, open(t, bucket.URL("p"), with(bucket.Getenv, name, "wrong")), "check AWS_ACCESS_KEY_ID", "List", "Get", "Delete", "Put")
		})
	}
}

// checkContract takes a function that opens the store below a prefix of one place.
func checkContract(t *testing.T, at func(prefix string) blob.Store) {
	t.Run("objects", func(t *testing.T) {
		store := at("objects")
		for _, size := range []int{9<<20 + 1, 0, 1, 70_000} { // Each replaces the one before.
			data := randomBytes(size)
			succeed(t, store.Put(t.Context(), "a/b", data))
			checkObject(t, store, "a/b", data)
			checkList(t, store, "a/", blob.Entry{Name: "b", Bytes: int64(size)})
		}
		buffer := make([]byte, 5, 100_000)
		got, err := store.Get(t.Context(), "a/b", buffer)
		if err != nil || !bytes.Equal(got, randomBytes(70_000)) || &got[0] != &buffer[0] {
			t.Errorf("the object is not in the buffer: %d bytes, %v", len(got), err)
		}
		for _, key := range []string{"none", "a/none", "none/b", "a/b/c"} {
			checkMissing(t, store, key)
			succeed(t, store.Delete(t.Context(), key))
		}
		succeed(t, store.Delete(t.Context(), "a/b"))
		checkMissing(t, store, "a/b")
		checkList(t, store, "a/")
	})
	t.Run("ranges", func(t *testing.T) { checkRanges(t, at("ranges")) })
	t.Run("directories", func(t *testing.T) {
		store := at("tree")
		checkList(t, store, "")
		for _, key := range []string{"a/1", "a/deep/er/2", "a-b", "a0", "ab/3"} {
			succeed(t, store.Put(t.Context(), key, []byte("x")))
		}
		succeed(t, at("tree2").Put(t.Context(), "neighbour", nil))
		checkList(t, store, "", blob.Entry{Name: "a-b", Bytes: 1}, blob.Entry{Name: "a/"}, blob.Entry{Name: "a0", Bytes: 1}, blob.Entry{Name: "ab/"})
		checkList(t, store, "a/", blob.Entry{Name: "1", Bytes: 1}, blob.Entry{Name: "deep/"})
		checkList(t, store, "none/")
		checkObject(t, at(""), "tree/ab/3", []byte("x"))
		succeed(t, store.Delete(t.Context(), "a/deep/er/2"))
		checkList(t, store, "a/deep/er/")
		checkObject(t, store, "a/1", []byte("x"))
	})
	t.Run("pages", func(t *testing.T) {
		store := at("pages")
		checkList(t, store, "", fillPages(t, store)...)
	})
	t.Run("odd prefixes", func(t *testing.T) {
		for _, prefix := range []string{"/slashes/", "a b", "a+b", "100%", "%2F", "größe/日本", "a=b&c", "what?", "#1", "a:b", ".hidden"} {
			store := at(prefix)
			succeed(t, store.Put(t.Context(), "d/key", []byte(prefix)))
			checkList(t, store, "", blob.Entry{Name: "d/"})
			checkObject(t, at(""), strings.Trim(prefix, "/")+"/d/key", []byte(prefix))
		}
	})
	t.Run("keys stay below the prefix", func(t *testing.T) {
		succeed(t, at("").Put(t.Context(), "outside", []byte("x")))
		store := at("inside")
		_, getErr := store.Get(t.Context(), "../outside", nil)
		_, listErr := store.List(t.Context(), "../")
		for i, err := range []error{getErr, listErr, store.Put(t.Context(), "../outside", nil), store.Delete(t.Context(), "../outside")} {
			if !errors.Is(err, os.ErrInvalid) {
				t.Errorf("operation %d: %v", i, err)
			}
		}
		checkObject(t, at(""), "outside", []byte("x"))
	})
}

func checkRanges(t *testing.T, store blob.Store) {
	const size = 70_000
	data := randomBytes(size)
	succeed(t, errors.Join(store.Put(t.Context(), "a", data), store.Put(t.Context(), "empty", nil)))
	for _, test := range []struct {
		key      string
		from, to int64
		want     error
	}{
		{"a", 0, 1, nil},
		{"a", 0, size, nil},
		{"a", 7, 40_000, nil},
		{"a", size - 1, size, nil},
		{"a", 5, 5, nil},
		{"a", size - 1, size + 1, blob.ErrTooShort},
		{"a", size, size + 1, blob.ErrTooShort},
		{"a", 2 * size, 3 * size, blob.ErrTooShort},
		{"empty", 0, 1, blob.ErrTooShort},
		{"none", 0, 1, blob.ErrNotFound},
		{"../a", 0, 1, os.ErrInvalid},
	} {
		got := make([]byte, test.to-test.from)
		if err := store.GetRange(t.Context(), test.key, test.from, got); !errors.Is(err, test.want) || err == nil && !bytes.Equal(got, data[test.from:test.to]) {
			t.Errorf("bytes %d to %d of %s: got %.8x and %v, want %v", test.from, test.to, test.key, got, err, test.want)
		}
	}
}

func TestRangeFaults(t *testing.T) {
	fake, store := newFake(t)
	succeed(t, store.Put(t.Context(), "key", []byte("0123456789")))
	got := make([]byte, 4)
	fake.Inject(http.MethodGet, 1, testbucket.TruncateBody)
	if err := store.GetRange(t.Context(), "key", 3, got); err != nil || string(got) != "3456" {
		t.Errorf("after a truncated response: got %q, %v", got, err)
	}
	fake.Inject(http.MethodGet, 1, func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		r.Header.Del("Range")
		server.ServeHTTP(w, r)
	})
	if err := store.GetRange(t.Context(), "key", 3, got); err == nil || !strings.Contains(err.Error(), "ignores the header Range") {
		t.Errorf("from a server without ranges: got %q, %v", got, err)
	}
}

func TestDirectoryKeepsLinks(t *testing.T) {
	root := t.TempDir()
	succeed(t, os.Symlink(t.TempDir(), filepath.Join(root, "linked")))
	store := blob.Directory(root)
	for _, key := range []string{"linked/deleted", "linked/kept", "empty/soon/deleted"} {
		succeed(t, store.Put(t.Context(), key, nil))
	}
	succeed(t, errors.Join(store.Delete(t.Context(), "linked/deleted"), store.Delete(t.Context(), "empty/soon/deleted")))
	checkList(t, store, "", blob.Entry{Name: "linked/"})
	checkObject(t, store, "linked/kept", nil)
}

// fillPages stores more than a page of objects and directories, and returns their entries.
func fillPages(t *testing.T, store blob.Store) []blob.Entry {
	t.Helper()
	const writers = 8
	entries, errs := make([]blob.Entry, pageSize+10), make([]error, writers)
	var running sync.WaitGroup
	for w := range writers {
		running.Go(func() {
			for i := w; i < len(entries) && errs[w] == nil; i += writers {
				key := fmt.Sprintf("%04d", i)
				if entries[i] = (blob.Entry{Name: key, Bytes: 1}); i%100 == 99 { // One ends the first page.
					entries[i], key = blob.Entry{Name: key + "/"}, key+"/a"
					errs[w] = store.Put(t.Context(), key+"nother", nil)
				}
				errs[w] = errors.Join(errs[w], store.Put(t.Context(), key, []byte("x")))
			}
		})
	}
	running.Wait()
	succeed(t, errors.Join(errs...))
	return entries
}

// operations returns a call of each method, by name.
func operations(store blob.Store) map[string]func(context.Context) error {
	return map[string]func(context.Context) error{
		"Put":    func(ctx context.Context) error { return store.Put(ctx, "key", []byte("data")) },
		"Get":    func(ctx context.Context) error { _, err := store.Get(ctx, "key", nil); return err },
		"List":   func(ctx context.Context) error { _, err := store.List(ctx, ""); return err },
		"Delete": func(ctx context.Context) error { return store.Delete(ctx, "key") },
	}
}

// checkFailures also checks that no error looks like a missing object, which would be called damage.
func checkFailures(t *testing.T, store blob.Store, want string, names ...string) {
	t.Helper()
	for _, name := range names {
		if err := operations(store)[name](t.Context()); err == nil || errors.Is(err, blob.ErrNotFound) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func checkObject(t *testing.T, store blob.Store, key string, want []byte) {
	t.Helper()
	if got, err := store.Get(t.Context(), key, nil); err != nil || !bytes.Equal(got, want) {
		t.Errorf("get %s: %d bytes, want %d: %v", key, len(got), len(want), err)
	}
}

func checkMissing(t *testing.T, store blob.Store, key string) {
	t.Helper()
	if _, err := store.Get(t.Context(), key, nil); !errors.Is(err, blob.ErrNotFound) {
		t.Errorf("get %s: %v", key, err)
	}
}

func checkList(t *testing.T, store blob.Store, dir string, want ...blob.Entry) {
	t.Helper()
	if got, err := store.List(t.Context(), dir); err != nil || !slices.Equal(got, want) {
		t.Errorf("list %q: %d entries, want %d: %v\n got %.300s\nwant %.300s", dir, len(got), len(want), err, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func open(t *testing.T, location string, getenv func(string) string) blob.Store {
	t.Helper()
	store, err := blob.Open(location, getenv)
	succeed(t, err)
	return store
}

// with returns an environment in which one variable differs.
func with(getenv func(string) string, name, value string) func(string) string {
	return func(asked string) string {
		if asked == name {
			return value
		}
		return getenv(asked)
	}
}

func randomBytes(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // It never fails.
	return data
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
