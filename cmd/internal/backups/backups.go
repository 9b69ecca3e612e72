// Package backups has what the commands of stela and shop share for reading and writing backups.
package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/offline"
	"github.com/stela-db/stela/server/tier"
)

// LocationHelp describes the location of a backup, for help texts.
const LocationHelp = `A location is a directory or s3://BUCKET/PREFIX. For a bucket, set
AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION as for other tools, and
for another vendor than AWS also AWS_ENDPOINT_URL, or add ?endpoint=URL.`

// Open returns the store at a location.
func Open(location string, getenv func(string) (string, bool)) (blob.Store, error) {
	store, err := blob.Open(location, func(name string) string {
		value, _ := getenv(name)
		return value
	})
	return store, command.Usage(err)
}

// A Request names a point of a backup.
type Request struct {
	Location string
	At       string // as parse.PastTime reads it; "" for the newest point
	Getenv   func(string) (string, bool)
	Progress io.Writer

	found *backup.TopicPoint // takes the place of At
	// Unerased is for a scratch directory; see server.RestoreConfig. The default prints a warning.
	Unerased *func(topic string, e backup.Erasure) error
}

// Restore restores the point into an empty directory.
func (r Request) Restore(ctx context.Context, config server.RestoreConfig) (*backup.Reader, *server.Restored, error) {
	progress := StartProgress(r.Progress, "reading "+r.Location)
	defer progress.Stop()
	from, err := r.open(ctx)
	if err != nil {
		return nil, nil, err
	}
	from.Progress = func(done, total int64) {
		if done < total {
			progress.Set("restoring "+backup.FormatTime(from.Time), done, total)
		} else {
			progress.Set("building the index and applying erasures", 0, 0)
		}
	}
	restored, err := server.Restore(ctx, from, config)
	return from, restored, r.explain(err)
}

func (r Request) open(ctx context.Context) (*backup.Reader, error) {
	location, chain := SplitChain(r.Location)
	store, err := Open(location, r.Getenv)
	if err != nil {
		return nil, err
	}
	var at time.Time
	if r.found != nil {
		chain, at = r.found.Chain, r.found.Time
	} else if r.At != "" {
		if at, err = parse.PastTime(r.At, time.Now()); err != nil {
			return nil, command.Usagef("--at: %w", err)
		}
	}
	from, err := backup.OpenChain(ctx, store, chain, at)
	return from, r.explain(err)
}

// SplitChain separates the name of a chain from the end of a location, because the chains beside it may
// have later erasures.
func SplitChain(location string) (parent, chain string) {
	base, query, hasQuery := strings.Cut(location, "?")
	if parent, chain = path.Split(strings.TrimRight(base, "/")); !backup.IsChainName(chain) {
		return location, ""
	}
	if hasQuery {
		parent += "?" + query
	}
	return cmp.Or(parent, "."), chain
}

// WithChain returns the location of a chain. The given location may name another chain beside it.
func WithChain(location, chain string) string {
	parent, _ := SplitChain(location)
	base, query, hasQuery := strings.Cut(parent, "?")
	if base = strings.TrimRight(base, "/") + "/" + chain; hasQuery {
		return base + "?" + query
	}
	return base
}

// OpenTier returns the tier at a location, which may be "".
func OpenTier(location string, getenv func(string) (string, bool)) (t server.Tier, err error) {
	if location != "" {
		if t.Store, err = Open(location, getenv); err != nil {
			return t, fmt.Errorf("--tier: %w", err)
		}
	}
	t.Location = location
	return t, nil
}

// RestoreScratch restores the point into a new directory below parent, or below the temporary directory
// if parent is "". Cold records stay in the backup. The caller removes the directory with the function.
func (r Request) RestoreScratch(ctx context.Context, parent string) (restored offline.Config, point *backup.Point, remove func(), err error) {
	dir, remove, err := newScratch(ctx, parent, r.Progress)
	if err != nil {
		return restored, nil, nil, fmt.Errorf("create a directory for the restore: %w", err)
	}
	if r.Unerased == nil {
		r.Unerased = new(func(topic string, e backup.Erasure) error {
			fmt.Fprintf(r.Progress, "warning: at this point, stream %q of topic %s may have data that was erased later\n", e.Key, topic)
			return nil
		})
	}
	data, cold := filepath.Join(dir, "data"), blob.Directory(filepath.Join(dir, "tier"))
	from, _, err := r.Restore(ctx, server.RestoreConfig{Data: data, Tier: server.Tier{Store: cold}, BorrowSlices: true, Unerased: r.Unerased})
	if err != nil {
		remove()
		return restored, nil, nil, err
	}
	return offline.Config{Dir: data, Tier: from.Lend(cold)}, &from.Point, remove, nil
}

func (r Request) explain(err error) error {
	switch {
	case errors.Is(err, server.ErrRevocationsUnknown):
		return command.WithHint(err, "add --with-revoked, and repeat the revocations before clients can connect")
	case errors.Is(err, backup.ErrDamaged) && (tier.IsLost(err) || strings.Contains(err.Error(), "slices/")):
		return command.WithHint(err, "if the old tier still exists, run 'stela backup verify BACKUP --repair-from OLD_TIER'; a chain that was moved needs slices/ beside it")
	case errors.Is(err, backup.ErrDamaged):
		return command.WithHint(err, "'stela backup verify' lists all damage, and an earlier --at may not need this object")
	case errors.Is(err, backup.ErrNoPoint):
		return command.WithHint(fmt.Errorf("%s: %w", r.Location, err), "'stela backup list' shows what a location has")
	}
	return Explain(err)
}

// Explain adds the next step to an error of a store, which would otherwise be taken for one of a node.
func Explain(err error) error {
	if _, unreachable := errors.AsType[*url.Error](err); unreachable {
		return command.WithHint(err, "check the bucket's endpoint in ?endpoint= or AWS_ENDPOINT_URL")
	}
	return err
}
