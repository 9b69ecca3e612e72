// Package testbucket runs S3-compatible servers on loopback for tests: a fake inside the test, which
// can fail on request, and SeaweedFS as a real one.
//
// A bucket comes with static credentials and its endpoint, so a client that uses them never looks for
// either elsewhere.
package testbucket

import (
	"net/url"
	"os"
	"strings"
)

// Name is the name of the only bucket that a server has.
const Name = "backups"

const (
	accessKey = "test-access-key"
	secretKey = "test-secret-key"
)

// A Bucket is an empty bucket on a server that ends with the test.
type Bucket struct {
	Endpoint string // http://127.0.0.1:PORT
}

// URL returns the location of a prefix in the bucket.
func (b Bucket) URL(prefix string) string {
	location := url.URL{Scheme: "s3", Host: Name, Path: "/" + prefix, RawQuery: "endpoint=" + b.Endpoint}
	return location.String()
}

// Env returns the variables with which a process can use the bucket, as "name=value". The empty ones
// override those of the developer's own account.
func (b Bucket) Env() []string {
	return []string{
		"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey, "AWS_ENDPOINT_URL=" + b.Endpoint,
		"AWS_ENDPOINT_URL_S3=", "AWS_SESSION_TOKEN=", "AWS_REGION=", "AWS_DEFAULT_REGION=",
		"AWS_PROFILE=", "AWS_DEFAULT_PROFILE=", "AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
		"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=", "AWS_EC2_METADATA_DISABLED=true",
	}
}

// Getenv looks a variable up in Env.
func (b Bucket) Getenv(name string) string {
	for _, variable := range b.Env() {
		if value, found := strings.CutPrefix(variable, name+"="); found {
			return value
		}
	}
	return ""
}
