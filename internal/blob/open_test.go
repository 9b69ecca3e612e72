package blob_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/tests/testbucket"
)

func TestOpenRejects(t *testing.T) {
	fake := testbucket.NewFake(t)
	host := strings.TrimPrefix(fake.Endpoint, "http://")
	check := func(location string, getenv func(string) string, want string) {
		t.Helper()
		if _, err := blob.Open(location, getenv); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: got %v, want %q", location, err, want)
		}
	}
	for location, want := range map[string]string{
		"":                            "is empty",
		"gs://backups/p":              "cannot be at a gs: URL",
		"s3:/backups/p":               "two slashes",
		"S3:backups":                  "two slashes",
		"file:/var/backups":           "two slashes",
		"file://var/backups":          "three slashes",
		"file://":                     "just the path",
		"file:///var/what?now":        "just the path",
		"s3://id:hush@backups/p":      "has credentials",
		"s3://id:hush/x@backups/p":    "has credentials",
		"s3://backups/100%":           "malformed",
		"s3://backups/p#1":            "%23",
		"s3:///p":                     `bucket ""`,
		"s3://" + host + "/backups":   "?endpoint=URL",
		"s3://backups/a//b":           "prefix",
		"s3://backups/a/../b":         "prefix",
		"s3://backups?secret=hush":    `unknown parameter "secret"`,
		"s3://backups?endpoint=":      "one value",
		"s3://backups?region=&region": "one value",

		"s3://backups?endpoint=" + fake.Endpoint + ";region=r": "with &",
		"s3://backups?endpoint=" + fake.Endpoint + "/backups":  "is not http://HOST:PORT",
		"s3://backups?endpoint=" + host:                        "is not http://HOST:PORT",
		"s3://backups?endpoint=http://id:hush@" + host:         "is not http://HOST:PORT",
		"s3://backups?endpoint=http://":                        "is not http://HOST:PORT",
	} {
		check(location, fake.Getenv, want)
	}
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		check(fake.URL("p"), with(fake.Getenv, name, ""), "only one is set")
	}
}

func TestOpenDirectory(t *testing.T) {
	for location, want := range map[string]blob.Directory{"backups": "backups", "./s3:/b": "./s3:/b", "/a#1?": "/a#1?", "file:///a%20b": "/a b"} {
		if got := open(t, location, nil); got != want {
			t.Errorf("%s: got %v", location, got)
		}
	}
}

func TestEndpointPrecedence(t *testing.T) {
	fake, store := newFake(t)
	succeed(t, store.Put(t.Context(), "key", []byte("here")))
	closed := testbucket.Bucket{Endpoint: "http://" + testport.Address(t)}
	checkObject(t, open(t, "s3://backups/p", fake.Getenv), "key", []byte("here"))
	checkObject(t, open(t, "s3://backups/p", with(closed.Getenv, "AWS_ENDPOINT_URL_S3", fake.Endpoint+"/")), "key", []byte("here"))
	checkObject(t, open(t, fake.URL("p"), with(closed.Getenv, "AWS_ENDPOINT_URL_S3", closed.Endpoint)), "key", []byte("here"))
}

func TestOverlap(t *testing.T) {
	fake, root := testbucket.NewFake(t), t.TempDir()
	t.Chdir(root)
	succeed(t, os.Symlink(root, "link"))
	for pair, want := range map[[2]string]bool{
		{"a", root + "/a/"}: true, {"a", "a/b"}: true, {"a", "link/a/new"}: true, {"a", "/"}: true, {"a", "ab"}: false,
		{"s3://one", "s3://one/p"}: true, {"s3://one/p/", "s3://one/p/q"}: true, {"s3://one/p", "s3://one/pq"}: false,
		{"s3://one", "s3://one2"}: false, {"s3://one", "/"}: false, {"s3://one", "s3://one?endpoint=http://" + testport.Address(t)}: false,
	} {
		a, b := open(t, pair[0], fake.Getenv), blob.Interruptible(open(t, pair[1], fake.Getenv))
		if blob.Overlap(a, b) != want || blob.Overlap(b, a) != want || blob.Overlap(a, nil) {
			t.Errorf("%v: want %t", pair, want)
		}
	}
}
