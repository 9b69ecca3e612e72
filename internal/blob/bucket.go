package blob

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	awsEndpoint   = "https://s3.amazonaws.com"
	defaultRegion = "us-east-1"
	// requestTimeout bounds a request with its retries. It allows 8 MiB at 70 kB/s.
	requestTimeout = 2 * time.Minute
	attempts       = 3
)

// A bucket is a prefix in an S3-compatible bucket.
type bucket struct {
	client       minio.Core
	name, prefix string
}

// openBucket takes the endpoint and the region from the URL's parameters or else from the environment.
// Credentials come from the environment, the shared credentials file or the machine's role, in that order.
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
	// An endpoint that was dropped or left empty would send the backup to AWS.
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errors.New("the parameters of the backup's URL are malformed; separate them with &")
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if name != "endpoint" && name != "region" {
			return nil, fmt.Errorf("the backup's URL has the unknown parameter %q; use endpoint and region", name)
		}
		if values := query[name]; len(values) != 1 || values[0] == "" {
			return nil, fmt.Errorf("the parameter %s of the backup's URL needs one value; give it or leave the parameter out", name)
		}
	}
	address := cmp.Or(query.Get("endpoint"), getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL"), awsEndpoint)
	endpoint, err := url.Parse(address)
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Host == "" || strings.Trim(endpoint.Path, "/") != "" || endpoint.User != nil {
		return nil, fmt.Errorf("the S3 endpoint of bucket %s is not http://HOST:PORT or https://HOST", u.Host)
	}
	options := &minio.Options{
		Secure: endpoint.Scheme == "https", MaxRetries: attempts,
		Region: cmp.Or(query.Get("region"), getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION")),
		Creds:  credentials.NewStaticV4(getenv("AWS_ACCESS_KEY_ID"), getenv("AWS_SECRET_ACCESS_KEY"), getenv("AWS_SESSION_TOKEN")),
	}
	if address != awsEndpoint { // Only AWS can be relied on to tell a bucket's region.
		options.Region = cmp.Or(options.Region, defaultRegion)
	}
	switch id, secret := getenv("AWS_ACCESS_KEY_ID"), getenv("AWS_SECRET_ACCESS_KEY"); {
	case id != "" && secret != "":
	case id != "" || secret != "":
		return nil, fmt.Errorf("bucket %s needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and only one is set", u.Host)
	default:
		providers := []credentials.Provider{&credentials.FileAWSCredentials{Filename: getenv("AWS_SHARED_CREDENTIALS_FILE"), Profile: getenv("AWS_PROFILE")}}
		if s3utils.IsAmazonEndpoint(*endpoint) { // A role means nothing to other vendors.
			providers = append(providers, &credentials.IAM{})
		}
		options.Creds = credentials.NewChainCredentials(providers)
	}
	client, err := minio.New(endpoint.Host, options)
	if err != nil {
		return nil, fmt.Errorf("S3 endpoint %s: %w", endpoint.Host, err)
	}
	b := &bucket{client: minio.Core{Client: client}, name: u.Host}
	if prefix != "" {
		b.prefix = prefix + "/"
	}
	return b, nil
}

// Put implements Store. The MD5 sum is the one check of an upload that every vendor makes.
func (b *bucket) Put(ctx context.Context, key string, data []byte) error {
	if err := checkKey(key); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := b.client.PutObject(ctx, b.name, b.prefix+key, bytes.NewReader(data), int64(len(data)), contentMD5(data), "",
		minio.PutObjectOptions{DisableContentSha256: true})
	return b.describe(key, err)
}

// Get implements Store.
func (b *bucket) Get(ctx context.Context, key string, buffer []byte) ([]byte, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	body, info, _, err := b.client.GetObject(ctx, b.name, b.prefix+key, minio.GetObjectOptions{})
	if err != nil {
		return nil, b.describe(key, err)
	}
	defer body.Close()
	buffer, err = readAll(body, info.Size, buffer)
	return buffer, b.describe(key, err)
}

// List implements Store.
func (b *bucket) List(ctx context.Context, dir string) ([]Entry, error) {
	if err := checkDirectory(dir); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*requestTimeout) // A week of objects takes about 60 requests.
	defer cancel()
	var entries []Entry
	for object := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + dir}) {
		if object.Err != nil {
			return nil, b.describe(dir, object.Err)
		}
		if name := strings.TrimPrefix(object.Key, b.prefix+dir); name != "" {
			entries = append(entries, Entry{name, object.Size})
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries, b.describe(dir, ctx.Err()) // The iterator ends silently with its context.
}

// Delete implements Store.
func (b *bucket) Delete(ctx context.Context, key string) error {
	if err := checkKey(key); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := b.describe(key, b.client.RemoveObject(ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{}))
	if errors.Is(err, ErrNotFound) { // AWS does not report this, but other vendors may.
		return nil
	}
	return err
}

// describe adds the object and the next step to an error.
func (b *bucket) describe(key string, err error) error {
	if err == nil {
		return nil
	}
	place := "s3://" + b.name + "/" + b.prefix + key
	switch minio.ToErrorResponse(err).Code {
	case minio.NoSuchKey:
		return fmt.Errorf("%s: %w", key, ErrNotFound)
	case minio.NoSuchBucket:
		return fmt.Errorf("bucket %s does not exist at %s; create it", b.name, b.client.EndpointURL().Host)
	case minio.AccessDenied, minio.InvalidAccessKeyID, minio.SignatureDoesNotMatch:
		return fmt.Errorf("%s: %w (check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and the bucket's policy)", place, err)
	}
	return fmt.Errorf("%s: %w", place, err)
}

func contentMD5(data []byte) string {
	sum := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(sum[:])
}
