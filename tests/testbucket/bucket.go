// Package testbucket runs S3-compatible servers on loopback for tests: a fake inside the test, which
// can fail on request, and SeaweedFS as a real one.
//
// A bucket comes with static credentials and its endpoint, so a client that uses them never looks for
// either elsewhere.
package testbucket

import (
	"net/url"

	"github.com/stela-db/stela/internal/seaweed"
)

// Name is the name of the only bucket that a server has.
const Name = "backups"

const accessKey = seaweed.AccessKey

// A Bucket is an empty bucket on a server that ends with the test.
type Bucket struct {
	Endpoint string // http://127.0.0.1:PORT
}

// URL returns the location of a prefix in the bucket.
func (b Bucket) URL(prefix string) string {
	location := url.URL{Scheme: "s3", Host: Name, Path: "/" + prefix, RawQuery: "endpoint=" + b.Endpoint}
	return location.String()
}

// Env returns the variables with which a process can use the bucket, as "name=value".
func (b Bucket) Env() []string { return seaweed.Env(b.Endpoint) }

// Getenv looks a variable up in Env.
func (b Bucket) Getenv(name string) string { return seaweed.Getenv(b.Endpoint, name) }
