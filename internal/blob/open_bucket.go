package blob

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/stela-db/stela/internal/charset"
)

const (
	awsEndpoint   = "https://s3.amazonaws.com"
	defaultRegion = "us-east-1"
)

var addressingStyles = map[string]minio.BucketLookupType{"auto": minio.BucketLookupAuto, "path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS}

// openBucket takes each setting from the URL's parameters, the environment or AWS's files, in that order.
func openBucket(u *url.URL, getenv func(string) string) (Store, error) {
	if err := s3utils.CheckValidBucketName(u.Host); err != nil {
		return nil, fmt.Errorf("bucket %q: %w; write s3://BUCKET/PREFIX?endpoint=URL", u.Host, err)
	}
	if u.Port() != "" {
		return nil, fmt.Errorf("%s is a server and not a bucket; write s3://BUCKET/PREFIX?endpoint=URL", u.Host)
	}
	prefix := strings.Trim(u.Path, "/")
	if checkDirectory(prefix) != nil {
		return nil, fmt.Errorf(`the prefix %q is not a plain path; leave out "//", "." and ".."`, prefix)
	}
	// An endpoint that was dropped or left empty would send the data to AWS.
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errors.New("the parameters of the location's URL are malformed; separate them with &")
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if name != "endpoint" && name != "region" && name != "addressing" {
			return nil, fmt.Errorf("the location's URL has the unknown parameter %q; use endpoint, region and addressing", name)
		}
		if values := query[name]; len(values) != 1 || values[0] == "" {
			return nil, fmt.Errorf("the parameter %s of the location's URL needs one value; give it or leave the parameter out", name)
		}
	}
	b := &bucket{name: u.Host, retryFor: RetryFor}
	if prefix != "" {
		b.prefix = prefix + "/"
	}
	if err := b.configure(query, getenv); err != nil {
		return nil, err
	}
	return b, nil
}

func (b *bucket) configure(query url.Values, getenv func(string) string) error {
	if _, err := environmentKeys(getenv); err != nil {
		return err
	}
	a, err := readAccount(getenv)
	if err != nil {
		return err
	}
	endpoint, err := url.Parse(cmp.Or(query.Get("endpoint"), a.endpoint(), awsEndpoint))
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Host == "" || strings.Trim(endpoint.Path, "/") != "" || endpoint.User != nil {
		return fmt.Errorf("the S3 endpoint of bucket %s is not http://HOST:PORT or https://HOST", b.name)
	}
	style := cmp.Or(query.Get("addressing"), a.profile["s3.addressing_style"], "auto")
	addressing, known := addressingStyles[strings.ToLower(style)]
	if !known {
		return fmt.Errorf("the addressing style of bucket %s is %q; use auto, path or virtual", b.name, style)
	}
	if net.ParseIP(endpoint.Hostname()) != nil { // An address has no subdomains.
		addressing = minio.BucketLookupPath
	}
	b.endpoint, b.addressing = endpoint, addressing
	b.region.Store(new(cmp.Or(query.Get("region"), s3utils.GetRegionFromURL(*endpoint), a.region(), defaultRegion)))
	if b.fips, b.dualStack, err = a.endpointKind(); err != nil {
		return err
	}
	b.fips = b.fips && cmp.Or(query.Get("endpoint"), a.endpoint()) == "" // A named endpoint comes first.
	if err := b.configureRetries(a); err != nil {
		return err
	}
	b.keys = &keyring{getenv: getenv, atAWS: s3utils.IsAmazonEndpoint(*endpoint)}
	if b.transport, err = newTransport(a); err != nil {
		return fmt.Errorf("AWS_CA_BUNDLE or ca_bundle: %w; name a PEM file", err)
	}
	_, err = (&attempt{bucket: b}).client()
	return err
}

func newTransport(a *account) (http.RoundTripper, error) {
	transport, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	transport.MaxIdleConnsPerHost = 64 // A cold stream is read with that many requests at once.
	transport.DialContext = (&net.Dialer{Timeout: 30 * time.Second, KeepAlive: 30 * time.Second, Control: limitUnsent}).DialContext
	if a.setting("ca_bundle") == "" {
		return transport, nil
	}
	path, err := a.path(a.setting("ca_bundle"))
	if err != nil {
		return nil, err
	}
	bundle, err := charset.ReadFile(path)
	if err != nil {
		return nil, err
	}
	transport.TLSClientConfig.RootCAs = x509.NewCertPool()
	if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(bundle) {
		return nil, fmt.Errorf("%s has no certificate", path)
	}
	return transport, nil
}
