package blob

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/stela-db/stela/internal/redact"
)

type bucketSettings struct {
	name, prefix string
	endpoint     *url.URL
	addressing   minio.BucketLookupType
	transport    http.RoundTripper
	keys         *keyring
	retryFor     time.Duration

	fips        bool   // The host follows from the region, and replaces that of endpoint.
	dualStack   string // "true", "false", or "" if it is not set
	maxAttempts int    // 0 if only retryFor ends the retries
	retryNote   string // is added to each report of a retry
}

// A bucket is a prefix in an S3-compatible bucket.
type bucket struct {
	bucketSettings

	// The requests learn these from the responses.
	region  atomic.Pointer[string] // never nil
	reached atomic.Bool            // The endpoint has responded once, so its address is right.
	slowest atomic.Int64           // about the longest time.Duration for which a recent, successful request waited for its response
}

// Put implements Store. The MD5 sum is the one check of an upload that every vendor makes.
func (b *bucket) Put(ctx context.Context, key string, data []byte) error {
	if err := checkKey(key); err != nil {
		return err
	}
	sum, options := contentMD5(data), minio.PutObjectOptions{DisableContentSha256: true}
	// SeaweedFS compresses objects without a type, and then unpacks 8 MiB for each range of a slice.
	if strings.HasSuffix(key, ".records") || strings.HasSuffix(key, ".events") {
		options.ContentType = "application/vnd.stela.slice"
	}
	return b.retry(ctx, key, data, func(client minio.Core) error {
		_, err := client.PutObject(ctx, b.name, b.prefix+key, bytes.NewReader(data), int64(len(data)), sum, "", options)
		return err
	})
}

// Get implements Store.
func (b *bucket) Get(ctx context.Context, key string, buffer []byte) ([]byte, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	err := b.retry(ctx, key, nil, func(client minio.Core) error {
		body, info, _, err := client.GetObject(ctx, b.name, b.prefix+key, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		buffer, err = readAll(body, info.Size, buffer)
		return err
	})
	if err != nil {
		return nil, err
	}
	return buffer, nil
}

// minResumedBytes is how much of a response must have arrived for its loss to count as progress, not as a failure.
const minResumedBytes = 16 << 10

// GetRange implements Store. After a broken response, it asks only for the rest.
func (b *bucket) GetRange(ctx context.Context, key string, offset int64, buffer []byte) error {
	err := checkKey(key)
	for done := 0; err == nil && done < len(buffer); {
		var n int
		n, err = b.getSome(ctx, key, offset+int64(done), buffer[done:])
		done += n
	}
	return err
}

// getSome fills the beginning of a buffer, and usually all of it.
func (b *bucket) getSome(ctx context.Context, key string, offset int64, buffer []byte) (n int, err error) {
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+int64(len(buffer))-1); err != nil {
		return 0, err
	}
	err = b.retry(ctx, key, nil, func(client minio.Core) error {
		body, info, _, err := client.GetObject(ctx, b.name, b.prefix+key, options)
		if err == nil {
			defer body.Close()
		}
		switch size := int64(len(buffer)); {
		case minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable, err == nil && info.Size >= 0 && info.Size < size:
			return ErrTooShort
		case err != nil:
			return err
		case info.Size > size:
			return errors.New("the server ignores the header Range")
		}
		if n, err = io.ReadFull(body, buffer); n >= minResumedBytes {
			return nil
		}
		return err
	})
	return n, err
}

// List implements Store.
func (b *bucket) List(ctx context.Context, dir string) ([]Entry, error) {
	if err := checkDirectory(dir); err != nil {
		return nil, err
	}
	var entries []Entry
	// Each page is retried by itself. A week of objects has about 60, which a busy server rarely sends without an error.
	for page := (minio.ListBucketV2Result{IsTruncated: true}); page.IsTruncated; {
		token := page.NextContinuationToken
		err := b.retry(ctx, dir, nil, func(client minio.Core) (err error) {
			page, err = client.ListObjectsV2(b.name, b.prefix+dir, "", token, "/", 0)
			return err
		})
		if err != nil {
			return nil, err
		}
		for _, object := range page.Contents {
			entries = append(entries, Entry{strings.TrimPrefix(object.Key, b.prefix+dir), object.Size})
		}
		for _, below := range page.CommonPrefixes {
			entries = append(entries, Entry{Name: strings.TrimPrefix(below.Prefix, b.prefix+dir)})
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return slices.DeleteFunc(entries, func(e Entry) bool { return e.Name == "" }), nil
}

// Delete implements Store.
func (b *bucket) Delete(ctx context.Context, key string) error {
	if err := checkKey(key); err != nil {
		return err
	}
	err := b.retry(ctx, key, nil, func(client minio.Core) error {
		return client.RemoveObject(ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{})
	})
	if errors.Is(err, ErrNotFound) { // AWS does not report this, but other vendors may.
		return nil
	}
	return err
}

// describe adds the object and the next step to the error of a request, and removes the request's secrets.
func (b *bucket) describe(key string, err error, keys credentials.Value) error {
	place, code := "s3://"+b.name+"/"+b.prefix+key, minio.ToErrorResponse(err).Code
	err = redact.Error(err, keys.SecretAccessKey, keys.SessionToken)
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		return fmt.Errorf("%s: %w (name the certificate of a private authority in AWS_CA_BUNDLE)", place, err)
	}
	switch code {
	case minio.NoSuchKey:
		return fmt.Errorf("%s: %w", key, ErrNotFound)
	case minio.NoSuchBucket:
		return fmt.Errorf("bucket %s does not exist at %s; create it", b.name, b.endpoint.Host)
	case minio.AccessDenied, minio.InvalidAccessKeyID, minio.SignatureDoesNotMatch, "ExpiredToken", "InvalidToken", "Unauthorized":
		return fmt.Errorf("%s: %w (%s)", place, err, b.keys.advice(keys))
	}
	return fmt.Errorf("%s: %w", place, err)
}

func contentMD5(data []byte) string {
	sum := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(sum[:])
}
