package blob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"
)

const maxRedirects = 5

var errSilent = errors.New("the server has not responded")

// responseCopyKey is the context's key of an io.Writer that gets the body of the response.
type responseCopyKey struct{}

// An attempt sends a request once. It is the transport of an S3 client of its own, to which it adds
// redirects and a limit on silence. Except for the upload, only the goroutine of run uses it.
type attempt struct {
	bucket  *bucket
	region  string
	silence time.Duration

	ctx         context.Context // ends when watchdog fires
	watchdog    *time.Timer     // is reset whenever bytes move
	keys        credentials.Value
	lacksKeys   bool
	broken      bool      // A connection has failed.
	respondedAt time.Time // of the last response's header

	mu     sync.Mutex // guards upload, which net/http may still read after the response
	upload []byte     // nil once run has returned
}

func (a *attempt) run(ctx context.Context, request func(minio.Core) error) (err error) {
	if a.keys, err = a.bucket.keys.get(ctx, a.bucket.transport, a.region); err != nil {
		a.lacksKeys = true
		return err
	}
	client, err := a.client()
	if err != nil {
		return err
	}
	began := time.Now()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	a.ctx, a.watchdog = ctx, time.AfterFunc(a.silence, func() { cancel(fmt.Errorf("%w for %s", errSilent, a.silence.Round(time.Second))) })
	err = request(client)
	a.mu.Lock()
	a.upload = nil
	a.mu.Unlock()
	if a.watchdog.Stop(); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	a.bucket.slowest.Store(max(1, int64(a.respondedAt.Sub(began)), a.bucket.slowest.Load()/8*7))
	return nil
}

func (a *attempt) client() (minio.Core, error) {
	endpoint, host := a.bucket.endpoint, a.bucket.endpoint.Host
	switch {
	case a.bucket.fips && a.bucket.dualStack == "true":
		host = "s3-fips.dualstack." + a.region + ".amazonaws.com"
	case a.bucket.fips:
		host = "s3-fips." + a.region + ".amazonaws.com"
	}
	client, err := minio.New(host, &minio.Options{
		Secure: endpoint.Scheme == "https", Region: a.region, BucketLookup: a.bucket.addressing, Transport: a, MaxRetries: 1,
		Creds: credentials.NewStaticV4(a.keys.AccessKeyID, a.keys.SecretAccessKey, a.keys.SessionToken),
	})
	if err != nil {
		return minio.Core{}, fmt.Errorf("S3 endpoint %s: %w", host, err)
	}
	// The library chooses AWS's dual-stack hosts by default. That stays, since machines with only IPv6 rely on it.
	if a.bucket.dualStack == "false" && !strings.Contains(host, "dualstack") {
		client.SetS3EnableDualstack(false)
	}
	return minio.Core{Client: client}, nil
}

// RoundTrip implements http.RoundTripper.
func (a *attempt) RoundTrip(request *http.Request) (*http.Response, error) {
	request = a.toRegion(request.WithContext(a.ctx))
	for range maxRedirects + 1 {
		if request.ContentLength > 0 {
			request.Body = io.NopCloser(&uploadReader{attempt: a, began: time.Now()})
		}
		response, err := a.bucket.transport.RoundTrip(request)
		if err != nil {
			a.broken = true
			return nil, err
		}
		a.bucket.reached.Store(true)
		a.watchdog.Reset(a.silence)
		a.respondedAt = time.Now()
		location := response.Header.Get("Location")
		if response.StatusCode/100 != 3 || location == "" {
			body := watchedBody{response.Body, a, response.StatusCode/100 == 2}
			if response.Body = body; body.isSuccess {
				NoteProgress(a.ctx, 0)
			}
			if err := checkOrigin(request, response); err != nil {
				response.Body.Close()
				return nil, err
			}
			return response, nil
		}
		response.Body.Close()
		if request, err = a.redirect(request, location, cmp.Or(response.Header.Get("X-Amz-Bucket-Region"), a.region)); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("the server redirects more than %d times", maxRedirects)
}

// redirect returns the request for another URL. A signature covers the host and the path, so it needs a new one.
func (a *attempt) redirect(request *http.Request, location, region string) (*http.Request, error) {
	target, err := request.URL.Parse(location)
	if err != nil || target.Scheme != "https" && target.Scheme != request.URL.Scheme {
		return nil, errors.New("the server redirects to a URL that is malformed or lacks TLS")
	}
	// A login page responds with 200 too, which must not pass for a stored object.
	if request.Method != http.MethodGet && path.Base(target.Path) != path.Base(request.URL.Path) {
		return nil, errors.New("the server redirects to something other than the object")
	}
	request = unsignedFor(target, request)
	if query := target.Query(); query.Has("X-Amz-Signature") || query.Has("Signature") {
		request.Header.Del("X-Amz-Content-Sha256")
		return request, nil
	}
	if !isSameService(a.bucket.endpoint.Hostname(), target.Hostname()) {
		return nil, fmt.Errorf("the server redirects to another host, %.100q; if you trust it, name it as the endpoint", target.Host)
	}
	return a.sign(request, region), nil
}

// unsignedFor returns a copy of a request for another URL, without its signature.
func unsignedFor(target *url.URL, request *http.Request) *http.Request {
	request = request.Clone(request.Context())
	request.URL, request.Host = target, target.Host
	for _, name := range []string{"Authorization", "X-Amz-Security-Token", "X-Amz-Date"} {
		request.Header.Del(name)
	}
	return request
}

func (a *attempt) sign(request *http.Request, region string) *http.Request {
	return signer.SignV4(*request, a.keys.AccessKeyID, a.keys.SecretAccessKey, a.keys.SessionToken, region)
}

// isSameService reports whether a host may get the endpoint's credentials. Otherwise a server could have
// requests signed for any other service that accepts them.
func isSameService(endpoint, host string) bool {
	endpoint, host = "."+strings.ToLower(endpoint), "."+strings.ToLower(host)
	for _, domain := range []string{endpoint, ".amazonaws.com", ".amazonaws.com.cn"} {
		if strings.HasSuffix(endpoint, domain) && strings.HasSuffix(host, domain) {
			return true
		}
	}
	return false
}

type uploadReader struct {
	*attempt
	began  time.Time
	offset int
}

func (r *uploadReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.offset >= len(r.upload) {
		return 0, io.EOF
	}
	// The buffers on a slow link empty in rare, large steps, and a new attempt would lose all that was sent.
	r.watchdog.Reset(min(max(r.silence, time.Since(r.began)), maxSilence))
	n := copy(p, r.upload[r.offset:])
	r.offset += n
	NoteProgress(r.ctx, n)
	return n, nil
}

type watchedBody struct {
	io.ReadCloser
	*attempt

	isSuccess bool // The text of an error is no progress.
}

func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.watchdog.Reset(b.silence); b.isSuccess {
		NoteProgress(b.ctx, n)
	}
	if w, ok := b.ctx.Value(responseCopyKey{}).(io.Writer); ok {
		_, _ = w.Write(p[:n]) // It is a buffer.
	}
	b.broken = b.broken || err != nil && !errors.Is(err, io.EOF)
	return n, err
}
