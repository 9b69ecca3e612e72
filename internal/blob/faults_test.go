package blob_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/tests/testbucket"
)

// always is more than the attempts of any operation.
const always = 100

var methods = map[string]string{"Put": http.MethodPut, "Get": http.MethodGet, "List": http.MethodGet, "Delete": http.MethodDelete}

// newFake returns a store with the object "key".
func newFake(t *testing.T) (*testbucket.Fake, blob.Store) {
	t.Helper()
	fake := testbucket.NewFake(t)
	store := blob.Impatient(open(t, fake.URL("p"), fake.Getenv))
	succeed(t, store.Put(t.Context(), "key", []byte("data")))
	return fake, store
}

func TestErrorsAreRetriedAndThenReported(t *testing.T) {
	faults := map[string]testbucket.Fault{
		"error":         testbucket.Fail(http.StatusInternalServerError, "InternalError"),
		"slow down":     testbucket.Fail(http.StatusServiceUnavailable, "SlowDown"),
		"lost response": testbucket.LoseResponse,
	}
	for kind, fault := range faults {
		for name, method := range methods {
			t.Run(kind+" of "+name, func(t *testing.T) {
				t.Parallel()
				fake, store := newFake(t)
				call := operations(store)[name]
				fake.Inject(method, 1, fault)
				if err := call(t.Context()); err != nil || fake.Heal() != 0 {
					t.Errorf("one fault: %v", err)
				}
				fake.Inject(method, always, fault)
				if err := call(t.Context()); err == nil || errors.Is(err, blob.ErrNotFound) || !strings.Contains(err.Error(), "s3://backups/p/") {
					t.Errorf("a lasting fault: %v", err)
				}
			})
		}
	}
}

func TestStallEndsWithTheContext(t *testing.T) {
	check := func(name string, stall func(began func()) testbucket.Fault) {
		fake, store := newFake(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		fake.Inject(methods[name], 1, stall(cancel))
		if err := operations(store)[name](ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", name, err)
		}
		checkObject(t, store, "key", []byte("data"))
	}
	for name := range methods {
		check(name, testbucket.Stall)
	}
	check("Get", testbucket.StallBody)
	check("List", testbucket.StallBody)
}

func TestTruncatedObject(t *testing.T) {
	fake, store := newFake(t)
	fake.Inject(http.MethodGet, 1, testbucket.TruncateBody)
	checkObject(t, store, "key", []byte("data"))
	fake.Inject(http.MethodGet, always, testbucket.TruncateBody)
	if got, err := store.Get(t.Context(), "key", nil); err == nil || errors.Is(err, blob.ErrNotFound) {
		t.Errorf("got %q, %v", got, err)
	}
}

// A listing that ends early would make a restore choose an older point, or report damage.
func TestListingIsWholeOrFails(t *testing.T) {
	fake := testbucket.NewFake(t)
	store := blob.Impatient(open(t, fake.URL("p"), fake.Getenv))
	whole := fillPages(t, store)
	fake.Inject(http.MethodGet, 1, testbucket.None)
	fake.Inject(http.MethodGet, 1, testbucket.TruncateBody)
	checkList(t, store, "", whole...)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for i, fault := range []testbucket.Fault{testbucket.TruncateBody, testbucket.Fail(http.StatusForbidden, "AccessDenied"), testbucket.Stall(cancel)} {
		fake.Inject(http.MethodGet, 1, testbucket.None)
		fake.Inject(http.MethodGet, always, fault)
		if got, err := store.List(ctx, ""); err == nil || fake.Heal() >= always {
			t.Errorf("fault %d in the second page: %d entries, %v", i, len(got), err)
		}
	}
}

func TestDamagedUploadIsNotStored(t *testing.T) {
	fake, store := newFake(t)
	fake.Inject(http.MethodPut, always, testbucket.DamageUpload)
	if err := store.Put(t.Context(), "new", randomBytes(1000)); err == nil {
		t.Error("the upload succeeded")
	}
	checkMissing(t, store, "new")
}

func TestGetLeavesDamageToTheCaller(t *testing.T) {
	fake, store := newFake(t)
	fake.Inject(http.MethodGet, 1, testbucket.DamageBody)
	if got, err := store.Get(t.Context(), "key", nil); err != nil || string(got) != "daua" {
		t.Errorf("got %q, %v", got, err)
	}
	checkObject(t, store, "key", []byte("data"))
}

// Some vendors respond to the deletion of a missing object with an error, unlike AWS.
func TestDeleteOfMissingObject(t *testing.T) {
	fake, store := newFake(t)
	fake.Inject(http.MethodDelete, 1, testbucket.Fail(http.StatusNotFound, "NoSuchKey"))
	succeed(t, store.Delete(t.Context(), "none"))
}

// The commands recognize an unreachable endpoint by the type of the error.
func TestUnreachableEndpoint(t *testing.T) {
	bucket := testbucket.Bucket{Endpoint: "http://" + testport.Address(t)}
	for name, call := range operations(blob.Impatient(open(t, bucket.URL("p"), bucket.Getenv))) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := call(t.Context())
			if _, ok := errors.AsType[*url.Error](err); !ok {
				t.Error(err)
			}
		})
	}
}

func TestOnlyTheStoreCanSayThatAnObjectIsGone(t *testing.T) {
	respond := func(status int, body string) testbucket.Fault {
		return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
			w.WriteHeader(status)
			io.WriteString(w, body)
		}
	}
	fake, store := newFake(t)
	for _, body := range []string{"", "404 page not found", "<html><body>Not Found</body></html>", `{"error":"no route"}`} {
		for name, method := range methods {
			fake.Inject(method, always, respond(http.StatusNotFound, body))
			err := operations(store)[name](t.Context())
			if err == nil || errors.Is(err, blob.ErrNotFound) || !strings.Contains(err.Error(), "proxy") {
				t.Errorf("%s with the body %q: got %v", name, body, err)
			}
			fake.Heal()
		}
	}
	fake.Inject(http.MethodDelete, always, respond(http.StatusOK, "<html><body>Sign in</body></html>"))
	if err := store.Delete(t.Context(), "key"); err == nil {
		t.Error("a login page has passed for a deletion")
	}
}
