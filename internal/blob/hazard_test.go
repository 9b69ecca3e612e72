package blob_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/testbucket"
)

func TestHazard(t *testing.T) {
	const (
		on         = "<Status>Enabled</Status>"
		expires    = "<Expiration><Days>30</Days></Expiration>"
		noncurrent = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>"
	)
	fake, store := newFake(t)
	for _, test := range []struct{ rule, versioning, want string }{
		{on + expires, "", "loses records"},
		{on + expires + "<Filter><Prefix>p/shard-001</Prefix></Filter>", on, "loses records"},
		{on + expires + "<Filter><Prefix>pq/</Prefix></Filter>", "", ""},
		{on + expires + "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter>", "", ""},
		{"<Status>Disabled</Status>" + expires, "", ""},
		{on + "<Transition><Days>9</Days><StorageClass>GLACIER</StorageClass></Transition>", "", "unreadable"},
		{on + "<Transition><Days>9</Days><StorageClass>GLACIER_IR</StorageClass></Transition>", "", ""},
		{"", on, "keeps erased"},
		{on + noncurrent + "<Prefix>p/marks/</Prefix>", on, "keeps erased"},
		{on + noncurrent + "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>", on, ""},
	} {
		fake.Inject(http.MethodGet, 2, func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			if r.URL.Query().Has("lifecycle") {
				fmt.Fprintf(w, "<LifecycleConfiguration><Rule>%s</Rule></LifecycleConfiguration>", test.rule)
			} else {
				fmt.Fprintf(w, "<VersioningConfiguration>%s</VersioningConfiguration>", test.versioning)
			}
		})
		if got, err := blob.Hazard(t.Context(), store); err != nil || !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%+v: got %q, %v", test, got, err)
		}
	}
	fake.Inject(http.MethodGet, 2, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.URL.Query().Has("lifecycle") {
			testbucket.Fail(http.StatusForbidden, "AccessDenied")(w, r, next)
		} else {
			fmt.Fprintf(w, "<VersioningConfiguration>%s</VersioningConfiguration>", on)
		}
	})
	if got, err := blob.Hazard(t.Context(), store); got != "" || err != nil {
		t.Errorf("without the permission: got %q, %v", got, err)
	}
}

func TestParentEndsAtTheBucket(t *testing.T) {
	_, store := newFake(t)
	if err := store.Put(t.Context(), "key", []byte("x")); err != nil {
		t.Fatal(err)
	}
	parent := blob.Parent(store)
	if _, err := parent.Get(t.Context(), "p/key", nil); err != nil || blob.Parent(parent) != nil {
		t.Errorf("got %v, and above it %v", err, blob.Parent(parent))
	}
}
