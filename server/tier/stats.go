package tier

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
)

// Stats describe a node's work with the tier.
type Stats struct {
	UploadedBytes, DownloadedBytes, Failures int64 // since the start
	CacheBytes                               int64
	// UploadDelay is for how long records have been waiting for their upload, in the shards that the node leads.
	UploadDelay time.Duration
	// Problem says what is failing now, if anything.
	Problem string
	blob.Findings
}

// Stats may be called from any goroutine.
func (t *Tier) Stats() Stats {
	s := Stats{UploadedBytes: t.uploaded.Load(), DownloadedBytes: t.downloaded.Load(), Failures: t.failures.Load()}
	s.CacheBytes, s.Problem = t.cache.status()
	if t.config.Store == nil && tieredTopic(t.config.View()) != nil {
		s.Problem = errNoLocation.Error()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s.Findings = t.findings
	for _, l := range t.leaders {
		if _, leading := l.shard.Generation(); leading && !l.dueAt.IsZero() {
			s.UploadDelay = max(s.UploadDelay, time.Since(l.dueAt))
		}
	}
	if len(t.problems) > 0 { // A problem of the location explains the others.
		s.Problem = cmp.Or(t.problems[jobLocation], t.problems[slices.Max(slices.Collect(maps.Keys(t.problems)))])
	}
	return s
}

// report records the outcome of a job, and logs its first failure in a row.
func (t *Tier) report(job string, err error) {
	if isInterruption(err) || t.ctx.Err() != nil {
		return
	}
	t.mu.Lock()
	_, failedBefore := t.problems[job]
	if delete(t.problems, job); err != nil {
		t.problems[job] = job + ": " + err.Error()
		t.failures.Add(1)
	}
	t.mu.Unlock()
	if err != nil && !failedBefore {
		t.config.Logger.Warn("the tier has a problem", "job", job, "error", err)
	}
}

// isInterruption reports whether an error only leaves the work to the next round or leader.
func isInterruption(err error) bool {
	return errors.Is(err, apierr.ErrNotLeader) || errors.Is(err, apierr.ErrTimedOut) || errors.Is(err, apierr.ErrUnknownTopicOrPartition)
}
