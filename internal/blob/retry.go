package blob

import (
	"context"
	"crypto/tls"
	"encoding/xml"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
)

// RetryFor is how long a bucket repeats a request whose failure may pass.
const RetryFor = 5 * time.Minute

const (
	// unreachableFor replaces RetryFor while no connection has ever worked, since the address may be wrong.
	unreachableFor = 15 * time.Second
	minAttempts    = 3
	firstPause     = 100 * time.Millisecond
	maxPause       = 10 * time.Second
	// A request is abandoned after a time without a byte. That time grows for a server that is merely slow.
	minSilence = 5 * time.Second
	maxSilence = time.Minute
	// reportAfter is how long a request may fail before the first report, and the time between reports.
	reportAfter = 2 * time.Second
)

// ErrGaveUp is wrapped by the error of a request that has used up its retries.
var ErrGaveUp = errors.New("gave up")

type reportKey struct{}

// WithRetryReport returns a context whose requests call report while they keep failing. The calls come
// one at a time, and at most every two seconds.
func WithRetryReport(ctx context.Context, report func(error)) context.Context {
	var mu sync.Mutex // guards last
	var last time.Time
	return context.WithValue(ctx, reportKey{}, func(err error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(last) >= reportAfter {
			last = time.Now()
			report(err)
		}
	})
}

// configureRetries reads AWS's settings. The pauses are always like those of its standard mode.
func (b *bucket) configureRetries(a *account) (err error) {
	if mode := a.setting("retry_mode"); mode != "" && !strings.EqualFold(mode, "standard") {
		b.retryNote = " (AWS_RETRY_MODE or retry_mode has no effect)"
	}
	if text := a.setting("max_attempts"); text != "" {
		if b.maxAttempts, err = strconv.Atoi(text); err != nil || b.maxAttempts < 1 {
			return fmt.Errorf("AWS_MAX_ATTEMPTS or max_attempts is %q; set it to a number from 1 on, or unset it", text)
		}
	}
	return nil
}

// regionName keeps a response from putting anything else into a host name.
var regionName = regexp.MustCompile(`^[\w-]{1,64}$`)

// retry repeats one request until it succeeds or fails for good. upload is its body, if it has one.
func (b *bucket) retry(ctx context.Context, key string, upload []byte, request func(minio.Core) error) error {
	began, pause := time.Now(), firstPause
	silence := min(max(minSilence, 2*time.Duration(b.slowest.Load())), maxSilence)
	for count, moves := 1, 0; ; count++ {
		a := &attempt{bucket: b, region: *b.region.Load(), upload: upload, silence: silence}
		err := a.run(ctx, request)
		response := minio.ToErrorResponse(err)
		switch region := response.Region; {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return b.describe(key, whyEnded(ctx), a.keys)
		case region != a.region && regionName.MatchString(region) && moves < maxRedirects:
			b.region.Store(&region)
			moves++
			continue
		case slices.Contains(keyStatuses, response.StatusCode) && moves < maxRedirects && b.keys.renew(ctx, b.transport, a.region, a.keys):
			moves++
			continue
		case !a.mayPass(err):
			return b.describe(key, err, a.keys)
		case errors.Is(err, errSilent):
			silence = min(2*silence, maxSilence)
		}
		spent, limit := time.Since(began), b.retryFor
		if failed, ok := errors.AsType[*net.OpError](err); (a.lacksKeys || ok && failed.Op == "dial") && !b.reached.Load() {
			limit = min(limit, unreachableFor)
		}
		if err = b.describe(key, err, a.keys); spent >= limit && count >= minAttempts {
			return fmt.Errorf("%w after %s: %w", ErrGaveUp, spent.Round(time.Second), err)
		}
		if b.maxAttempts > 0 && count-moves >= b.maxAttempts {
			return fmt.Errorf("%w after attempt %d, the limit in AWS_MAX_ATTEMPTS or max_attempts: %w", ErrGaveUp, b.maxAttempts, err)
		}
		if report, ok := ctx.Value(reportKey{}).(func(error)); ok && spent >= reportAfter {
			report(fmt.Errorf("retrying for up to %s more%s: %w", max(limit-spent, 0).Round(time.Second), b.retryNote, err))
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w while retrying %w", whyEnded(ctx), err)
		case <-time.After(pause/2 + rand.N(pause/2)):
			pause = min(2*pause, maxPause)
		}
	}
}

// keyStatuses are those with which vendors reject outdated keys. Their codes differ too much to rely on.
var keyStatuses = []int{http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden}

// passingCodes are the errors that may pass although their status blames the client.
var passingCodes = []string{"RequestTimeout", "SlowDown", "Throttling", "ThrottlingException", "RequestLimitExceeded", "BadDigest", "IncompleteBody", "OperationAborted"}

// mayPass reports whether the same request could succeed later.
func (a *attempt) mayPass(err error) bool {
	response := minio.ToErrorResponse(err)
	switch status := response.StatusCode; {
	case a.lacksKeys, response.Code == "ExpiredToken": // Credentials that have worked before may be renewed.
		return a.bucket.slowest.Load() > 0 || errors.As(err, new(outageError))
	case errors.As(err, new(*tls.CertificateVerificationError)), errors.Is(err, http.ErrSchemeMismatch), status == http.StatusNotImplemented:
		return false
	case status >= http.StatusInternalServerError, status == http.StatusRequestTimeout, status == http.StatusTooManyRequests:
		return true
	}
	return a.broken || errors.Is(err, errSilent) || errors.As(err, new(*xml.SyntaxError)) || slices.Contains(passingCodes, response.Code)
}
