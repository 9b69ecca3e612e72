// Package link copies topics and consumer groups from a Kafka cluster, the source, to closed topics
// in Stela, the copies. Every committed record keeps its offset. Nothing is written to the source.
//
// A link has no storage. Its progress is the end of each copy, so it can be killed at any time, and
// several links can run at once. Each operation begins with a survey, which compares the clusters
// and finds the topics that cannot go on. Run and Promote repeat a round: they survey, create what
// is missing, hand the partitions to a copier, and copy the groups' offsets.
package link

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/placed"
)

// Config describes a link.
type Config struct {
	// Source and Target are clients that neither consume nor produce. The caller closes them.
	// Source may be nil for Copies, Cancel and ForcePromote.
	Source, Target *kgo.Client
	// Topics and Groups select what is copied.
	Topics, Groups Filter
	// Rate limits the bytes per second that are copied. Zero means no limit.
	Rate int64
	// SkipLost continues at the source's first record if the source has deleted uncopied records.
	SkipLost bool
	// Logger may be nil.
	Logger *slog.Logger
}

// A Link connects two clusters. Its methods are safe for concurrent use.
type Link struct {
	config         Config
	source, target *cluster
	logger         *slog.Logger

	copiedBytes atomic.Int64
	latest      atomic.Pointer[Status] // as of Run's last round
	isOutdated  atomic.Bool            // Run has failed to compare the clusters since latest.
}

// New returns a link, which does nothing until one of its methods is called.
func New(config Config) *Link {
	l := &Link{config: config, source: newCluster("the source", config.Source), target: newCluster("Stela", config.Target), logger: config.Logger}
	if l.logger == nil {
		l.logger = slog.New(slog.DiscardHandler)
	}
	return l
}

// Check returns an error if the clusters cannot be linked.
func (l *Link) Check(ctx context.Context) error {
	switch supported, err := placed.Supported(ctx, l.target.kafka); {
	case err != nil:
		return fmt.Errorf("ask the target for its features: %w", err)
	case !supported:
		return errors.New("the target is not Stela; check --brokers")
	}
	_, _, err := l.catalogs(ctx)
	return err
}

// A Filter selects names. Its zero value selects all.
type Filter struct{ include, exclude []pattern }

type pattern struct {
	text   string
	regexp *regexp.Regexp
}

// NewFilter selects the names that match a pattern of include, or any name if there is none, and no
// pattern of exclude. In a pattern, * stands for any text.
func NewFilter(include, exclude []string) Filter {
	compile := func(texts []string) (patterns []pattern) {
		for _, text := range texts {
			quoted := regexp.QuoteMeta(strings.ToValidUTF8(text, "\uFFFD"))
			patterns = append(patterns, pattern{text, regexp.MustCompile(`(?s)^` + strings.ReplaceAll(quoted, `\*`, `.*`) + `$`)})
		}
		return patterns
	}
	return Filter{compile(include), compile(exclude)}
}

// internalPrefix begins the names that belong to a cluster itself. Only a pattern that begins with
// it selects them.
const internalPrefix = "__"

func (f Filter) selects(name string) bool {
	for _, p := range f.exclude {
		if p.regexp.MatchString(name) {
			return false
		}
	}
	internal := strings.HasPrefix(name, internalPrefix)
	for _, p := range f.include {
		if p.regexp.MatchString(name) && (!internal || strings.HasPrefix(p.text, internalPrefix)) {
			return true
		}
	}
	return len(f.include) == 0 && !internal
}

// unmatched returns the patterns that match none of the names, which may be typing errors.
func (f Filter) unmatched(names []string) (texts []string) {
	for _, p := range slices.Concat(f.include, f.exclude) {
		if !slices.ContainsFunc(names, p.regexp.MatchString) {
			texts = append(texts, p.text)
		}
	}
	return texts
}
