package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// ErrNoPoint says that the store has no point at or before the requested time.
var ErrNoPoint = errors.New("there is nothing to restore")

// listChains returns the directories of the chains, the oldest first. If the store is itself the
// directory of a chain, that is "".
func listChains(ctx context.Context, store blob.Store) ([]string, error) {
	entries, err := store.List(ctx, "")
	var dirs []string
	for _, e := range entries {
		if e.Name == pointsDir {
			return []string{""}, nil
		}
		if layout.IsChainDir(e.Name) {
			dirs = append(dirs, e.Name)
		}
	}
	return dirs, err
}

// A Chain is a full backup with what has been added to it.
type Chain struct {
	Name       string // of its directory
	Cluster    string
	Continuous bool
	Points     []time.Time // in ascending order; none while its first upload is unfinished
	Bytes      int64
	Expired    bool // It has no points any more, and at most the erasures that older backups need.
	Damaged    bool // A node has found an object missing or damaged.

	first, updated    time.Time // as in head
	lineage, origins  []int64
	former, ancestors []string
	erasureObjects    int
}

func (c *Chain) dir() string { return strings.TrimPrefix(c.Name+"/", "/") }

// List returns the chains in a store, the oldest first. It does not check their objects.
func List(ctx context.Context, store blob.Store) ([]Chain, error) {
	dirs, err := listChains(ctx, store)
	if err != nil {
		return nil, err
	}
	chains := make([]Chain, len(dirs))
	for i, dir := range dirs {
		if chains[i], err = describeChain(ctx, store, dir); err != nil {
			return nil, err
		}
	}
	// Some vendors keep listing a directory that has become empty.
	return slices.DeleteFunc(chains, func(c Chain) bool { return c.Cluster == "" && len(c.Points) == 0 }), nil
}

func describeChain(ctx context.Context, store blob.Store, dir string) (Chain, error) {
	c := Chain{Name: strings.TrimSuffix(dir, "/")}
	entries, err := store.List(ctx, dir+pointsDir)
	if err != nil {
		return c, err
	}
	for _, e := range entries {
		if at, err := time.Parse(timeLayout, e.Name); err == nil {
			c.Points = append(c.Points, at)
		}
	}
	h := head{Newest: &Point{}}
	if err = downloadJSON(ctx, store, dir, headKey, &h); errors.Is(err, ErrDamaged) && len(c.Points) > 0 {
		err = downloadJSON(ctx, store, dir, pointKey(c.Points[len(c.Points)-1]), h.Newest)
		h.Cluster, h.Lineage = h.Newest.Cluster, h.Newest.Lineage
	}
	if err != nil && !errors.Is(err, ErrDamaged) { // Damage must not hide the other points.
		return c, err
	}
	c.Cluster, c.former, c.Continuous, c.Bytes = h.Cluster, h.Former, h.Continuous, h.Newest.Bytes+h.Newest.SliceBytes
	c.lineage, c.origins, c.ancestors, c.erasureObjects, c.Damaged = h.Lineage, h.Origins, h.Ancestors, h.Newest.ErasureObjects, h.Damage != ""
	// If the newest point is missing, a restore has to say so rather than take an older one.
	if newest := h.Newest.Time; !newest.IsZero() && !slices.ContainsFunc(c.Points, func(t time.Time) bool { return !t.Before(newest) }) {
		c.Points = append(c.Points, newest)
	}
	if c.first, c.updated = h.First, h.Updated; c.first.IsZero() && len(c.Points) > 0 {
		c.first = c.Points[0]
	}
	c.Expired = !c.first.IsZero() && len(c.Points) == 0
	return c, nil
}

// beganAfter reports whether the chain in a directory was begun after a time.
func beganAfter(dir string, t time.Time) bool { return dir > t.UTC().Format(timeLayout) }

// IsChainName reports whether the last element of a location names a chain.
func IsChainName(name string) bool { return layout.IsChainDir(name + "/") }

// choose returns the last point at or before a time, or the newest one if the time is zero.
func choose(chains []Chain, at time.Time) (chosen *Chain, point time.Time, err error) {
	var earliest time.Time
	for i := range chains {
		points := chains[i].Points
		if len(points) > 0 && (earliest.IsZero() || points[0].Before(earliest)) {
			earliest = points[0]
		}
		if after := slices.IndexFunc(points, func(t time.Time) bool { return !at.IsZero() && t.After(at) }); after >= 0 {
			points = points[:after]
		}
		if len(points) > 0 && !points[len(points)-1].Before(point) {
			chosen, point = &chains[i], points[len(points)-1]
		}
	}
	switch {
	case len(chains) == 1 && chains[0].Expired:
		return nil, point, fmt.Errorf("%w: the chain has expired", ErrNoPoint)
	case earliest.IsZero() && len(chains) > 0:
		return nil, point, fmt.Errorf("%w: the first upload has not finished", ErrNoPoint)
	case earliest.IsZero():
		return nil, point, fmt.Errorf("%w: no backup is stored there", ErrNoPoint)
	case chosen == nil:
		return nil, point, fmt.Errorf("%w at %s: the earliest point is %s", ErrNoPoint, FormatTime(at), FormatTime(earliest))
	}
	return chosen, point, checkUnambiguous(chains, chosen, point, at)
}

// FormatTime writes the time of a point without rounding it, so that it selects the same point again.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z07:00") }
