package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log/record"
)

const (
	parallelChecks = 4
	// checkAttempts tells a lost object from a faulty transfer.
	checkAttempts = 4
)

// ProblemRewritten is the Problem of a slice whose successor the cluster has not adopted yet.
const ProblemRewritten = "rewritten"

// A Loss is a slice whose object is missing or damaged.
type Loss struct {
	Key       string        `json:"key"`
	Topic     string        `json:"topic"`
	Partition int32         `json:"partition"`
	First     record.Offset `json:"first"`
	Last      record.Offset `json:"last"`
	Problem   string        `json:"problem"`
}

// A Verification is the progress of Verify.
type Verification struct {
	ID           string `json:"id"` // of the location
	OwnerMissing bool   `json:"ownerMissing"`
	Slices       int    `json:"slices"` // so far, like Bytes
	Bytes        int64  `json:"bytes"`
	TotalBytes   int64  `json:"totalBytes"`
	Loss         *Loss  `json:"loss,omitempty"` // that has just been found
	// The last report has one of these.
	Done  bool   `json:"done,omitempty"`
	Error string `json:"error,omitempty"`
}

// Verify reads all slices, or with quick all but their records, and reports after each. It makes one
// call of report at a time.
func (t *Tier) Verify(ctx context.Context, quick bool, report func(*Verification) error) error {
	v := &Verification{ID: t.config.View().TierID()}
	err := t.verify(ctx, quick, v, report)
	if v.Loss, v.Done = nil, err == nil; err != nil {
		v.Error = err.Error()
	}
	return cmp.Or(err, report(v))
}

func (t *Tier) verify(ctx context.Context, quick bool, v *Verification, report func(*Verification) error) error {
	if t.config.Store == nil {
		return errNoLocation
	}
	_, err := t.Owner(ctx)
	if v.OwnerMissing = errors.Is(err, blob.ErrNotFound); err != nil && !v.OwnerMissing {
		return err
	}
	objects, err := Objects(t.config.Index, 1, record.Shard(t.config.Replication.Shards()))
	for i := range objects {
		v.TotalBytes += int64(objects[i].Slice.Bytes)
	}
	if err := cmp.Or(err, report(v)); err != nil {
		return err
	}
	turn := make(chan struct{}, 1) // used as a mutex; guards v
	return t.checkAll(ctx, objects, quick, func(o *Object, lost error) (err error) {
		turn <- struct{}{}
		defer func() { <-turn }()
		if v.Loss, err = t.describeLoss(ctx, o, lost); err != nil {
			return err
		}
		v.Slices, v.Bytes = v.Slices+1, v.Bytes+int64(o.Slice.Bytes)
		return report(v)
	})
}

// describeLoss returns nil if nothing is lost, or if the slice has been removed meanwhile.
func (t *Tier) describeLoss(ctx context.Context, o *Object, lost error) (loss *Loss, err error) {
	removedBy, err := o.RemovedBy(t.config.Index)
	if topic, number := t.config.View().Partition(o.Slice.Partition); lost != nil && removedBy == 0 && topic != nil {
		loss = &Loss{Key: o.Key(), Topic: topic.Name, Partition: number, First: o.Slice.First, Last: o.Slice.Last, Problem: "damaged"}
		if errors.Is(lost, blob.ErrNotFound) {
			loss.Problem = "missing"
		}
		if _, err := t.successorCommands(ctx, o.Shard, &o.Slice, lost); err == nil {
			loss.Problem = ProblemRewritten
		}
	}
	return loss, err
}

// checkAll visits the objects in parallel, with the reason if they are lost. It fails if the location does.
func (t *Tier) checkAll(ctx context.Context, objects []Object, quick bool, visit func(o *Object, lost error) error) error {
	checks, running := errgroup.WithContext(ctx)
	checks.SetLimit(parallelChecks)
	for i := 0; i < len(objects) && running.Err() == nil; i++ {
		checks.Go(func() error {
			_, err := t.check(running, &objects[i], quick)
			if err != nil && !IsLost(err) {
				return fmt.Errorf("the tier cannot be read: %w", err)
			}
			return visit(&objects[i], err)
		})
	}
	return cmp.Or(checks.Wait(), ctx.Err())
}

// check reads an object. With quick, it leaves the records out and returns the commands.
func (t *Tier) check(ctx context.Context, o *Object, quick bool) (commands record.Footer, err error) {
	ctx, cancel := blob.WithStallTimeout(ctx, transferTimeout)
	defer cancel()
	for attempt := 0; attempt == 0 || err != nil && attempt < checkAttempts; attempt++ {
		if quick {
			commands, err = ReadCommands(ctx, t.config.Store, o.Shard, &o.Slice)
		} else {
			_, err = o.Download(ctx, t.config.Store, nil, requestTimeout)
		}
	}
	return commands, err
}

// Owner checks that the location is the cluster's, and returns its ID even if the metadata lacks it.
func (t *Tier) Owner(ctx context.Context) (id string, err error) {
	if id = t.config.View().TierID(); t.config.Store == nil {
		return id, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if id != "" {
		return id, CheckOwner(ctx, t.config.Store, id)
	}
	cluster, _ := t.config.Replication.Cluster()
	return CheckUnused(ctx, t.config.Store, cluster)
}
