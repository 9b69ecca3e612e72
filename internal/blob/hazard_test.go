package blob_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/tests/testbucket"
)

func document(root, content string) testbucket.Fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		fmt.Fprintf(w, "<%s>%s</%[1]s>", root, content)
	}
}

// serveSettings responds to the requests for a bucket's settings, by their query parameters. The others are unset.
func serveSettings(fake *testbucket.Fake, settings map[string]testbucket.Fault) {
	fake.Heal()
	fake.Inject(http.MethodGet, always, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		respond := testbucket.Fail(http.StatusNotFound, "NoSuchConfiguration")
		for name, setting := range settings {
			if r.URL.Query().Has(name) {
				respond = setting
			}
		}
		respond(w, r, next)
	})
}

func TestObjectLock(t *testing.T) {
	const expiresVersions = "<Rule><Status>Enabled</Status>" +
		"<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>" +
		"<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule>"
	lock := func(period string) testbucket.Fault {
		if period != "" {
			period = "<Rule><DefaultRetention><Mode>COMPLIANCE</Mode>" + period + "</DefaultRetention></Rule>"
		}
		return document("ObjectLockConfiguration", "<ObjectLockEnabled>Enabled</ObjectLockEnabled>"+period)
	}
	denied := testbucket.Fail(http.StatusForbidden, "AccessDenied")
	fake, store := newFake(t)
	for name, test := range map[string]struct {
		lock                          testbucket.Fault
		versioning, hazard, unchecked string
	}{
		"days":                        {lock("<Days>30</Days>"), "Enabled", "Object Lock", ""},
		"years":                       {lock("<Years>7</Years>"), "Enabled", "Object Lock", ""},
		"no default retention":        {lock(""), "Enabled", "", "Object Lock"},
		"off":                         {document("ObjectLockConfiguration", ""), "Enabled", "", ""},
		"denied":                      {denied, "Enabled", "", "s3:GetBucketObjectLockConfiguration"},
		"denied, but no versioning":   {denied, "", "", ""},
		"a store that lists the keys": {testbucket.None, "", "", ""},
	} {
		serveSettings(fake, map[string]testbucket.Fault{
			"lifecycle":   document("LifecycleConfiguration", expiresVersions),
			"versioning":  document("VersioningConfiguration", "<Status>"+test.versioning+"</Status>"),
			"object-lock": test.lock,
		})
		has := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
		found, err := blob.Inspect(t.Context(), store)
		if err != nil || found.LosesObjects || !has(found.Hazard, test.hazard) || !has(found.Unchecked, test.unchecked) {
			t.Errorf("%s: got %+v, %v", name, found, err)
		}
	}
}

func TestHazard(t *testing.T) {
	const (
		on         = "<Status>Enabled</Status>"
		expires    = "<Expiration><Days>30</Days></Expiration>"
		noncurrent = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>"
		markers    = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
		suspended  = "<Status>Suspended</Status>"
	)
	move := func(class string) string {
		return "<Transition><Days>9</Days><StorageClass>" + class + "</StorageClass></Transition>"
	}
	after := func(days string) string { return strings.Replace(noncurrent, "1", days, 1) }
	google := func(action, condition string) string {
		return "<Action>" + action + "</Action><Condition>" + condition + "</Condition>"
	}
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
		{on + noncurrent + markers, on, ""},
		{on + noncurrent + "</Rule><Rule><Filter/>" + on + markers, suspended, ""},
		{on + after("3650") + markers, on, "keeps erased and deleted records for 3650 days"},
		{on + after("32") + markers, suspended, "for 32 days"},
		{on + after("30") + markers, on, ""},
		{on + after("3650") + markers, "", ""},
		{on + after("3650") + "</Rule><Rule>" + on + noncurrent + markers, on, ""},
		{on + noncurrent + "<DelMarkerExpiration><Days>3650</Days></DelMarkerExpiration>", on, "ExpiredObjectDeleteMarker"},
		{google("<Delete/>", "<DaysSinceNoncurrentTime>3650</DaysSinceNoncurrentTime>"), on, "for 3650 days"},
		{google("<Delete/>", "<IsLive>false</IsLive><Age>365</Age>"), on, "for 365 days"},
		{"", suspended, "keeps erased"},
		{"", "<Status>Paused</Status>", "unchecked"},
		{on + noncurrent, on, "ExpiredObjectDeleteMarker"},
		{on + noncurrent, suspended, "ExpiredObjectDeleteMarker"},
		{on + noncurrent + "</Rule><Rule><Prefix>p/shard-</Prefix>" + on + markers, on, "ExpiredObjectDeleteMarker"},
		{on + noncurrent + markers + "<Filter><ObjectSizeLessThan>99</ObjectSizeLessThan></Filter>", on, "keeps erased"},
		{on + move("GLACIER") + move("STANDARD_IA"), "", "unreadable"},
		{on + move("STANDARD_IA") + move("DEEP_ARCHIVE") + move("GLACIER_IR"), "", "unreadable"},
		{on + move("TAPE"), "", `unchecked, because Stela cannot interpret "TAPE"`},
		{on + "<Shred><Days>9</Days></Shred>", "", "unchecked"},
		{on + "<Shred/>", "", "unchecked"},
		{on + "<Expiration><Days>soon</Days></Expiration>", "", "unchecked"},
		{google("<Delete/>", "<Age>30</Age>"), "", "loses records"},
		{google("<Delete/>", "<Age>30</Age><MatchesPrefix><Prefix>q/</Prefix><Prefix>p</Prefix></MatchesPrefix>"), "", "loses records"},
		{google("<Delete/>", "<Age>30</Age><MatchesPrefix><Prefix>q/</Prefix></MatchesPrefix>"), "", ""},
		{google("<Delete/>", "<DaysSinceNoncurrentTime>1</DaysSinceNoncurrentTime>"), on, ""},
		{google("<Delete/>", "<IsLive>false</IsLive>"), on, ""},
		{google("<Delete/>", "<NumberOfNewerVersions>1</NumberOfNewerVersions>"), on, "keeps erased"},
		{google("<SetStorageClass>ARCHIVE</SetStorageClass>", "<Age>30</Age>"), "", ""},
		{google("<Freeze/>", "<Age>30</Age>"), "", "unchecked"},
	} {
		serveSettings(fake, map[string]testbucket.Fault{
			"lifecycle":  document("LifecycleConfiguration", "<Rule>"+test.rule+"</Rule>"),
			"versioning": document("VersioningConfiguration", test.versioning),
		})
		found, err := blob.Inspect(t.Context(), store)
		if got := found.Hazard + found.Unchecked; err != nil || !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%+v: got %q, %v", test, got, err)
		}
	}
	serveSettings(fake, map[string]testbucket.Fault{
		"lifecycle":  testbucket.Fail(http.StatusForbidden, "AccessDenied"),
		"versioning": document("VersioningConfiguration", on),
	})
	if got, err := blob.Inspect(t.Context(), store); got.Hazard != "" || !strings.Contains(got.Unchecked, "s3:GetLifecycleConfiguration") || err != nil {
		t.Errorf("without the permission: got %+v, %v", got, err)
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
