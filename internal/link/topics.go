package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/placed"
)

// parallelRequests bounds the changes of topics or groups that are under way at once.
const parallelRequests = 16

func inParallel[T any](items []T, do func(T)) {
	var group errgroup.Group
	group.SetLimit(parallelRequests)
	for _, item := range items {
		group.Go(func() error { do(item); return nil })
	}
	_ = group.Wait() // No function returns an error.
}

// describeSources fetches all configs of the pairs' sources, and returns the pairs that can be linked.
func (l *Link) describeSources(ctx context.Context, pairs []*pair) (linkable []*pair) {
	sources := make([]*topic, len(pairs))
	for i, p := range pairs {
		sources[i] = p.source
	}
	l.source.describeConfigs(ctx, sources)
	for _, p := range pairs {
		switch {
		case p.source.err != nil:
			p.fail(p.source.err)
		case strings.EqualFold(p.source.configs[eventStore].value, "true"):
			p.stop("an event store cannot be linked; move it with 'stela topic export' and 'stela topic import'")
		default:
			linkable = append(linkable, p)
		}
	}
	return linkable
}

// createCopy creates a closed topic, or only asks whether it could. It returns the topic's configs.
func (l *Link) createCopy(ctx context.Context, s *survey, p *pair, set settings, validateOnly bool) (configs, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	all := settings{
		placed.SourceConfig: s.source.identity(p.source),
		placed.OriginConfig: beginningOf(p.source),
		eventStore:          "false", // Otherwise the nodes may make it one because of its name.
	}
	if strings.Contains(p.source.configs[cleanupPolicy].value, "compact") {
		all[checkedConfig] = s.began.UTC().Format(time.RFC3339)
	}
	maps.Copy(all, set)
	wanted := kmsg.CreateTopicsRequestTopic{Topic: p.name, NumPartitions: int32(len(p.source.partitions)), ReplicationFactor: -1}
	for name, value := range all {
		wanted.Configs = append(wanted.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics, request.ValidateOnly = []kmsg.CreateTopicsRequestTopic{wanted}, validateOnly
	response, err := request.RequestWith(ctx, l.target.kafka)
	created := configs{}
	if err == nil {
		for _, t := range response.Topics {
			err = withMessage(kerr.ErrorForCode(t.ErrorCode), t.ErrorMessage)
			for _, c := range t.Configs {
				created[c.Name] = config{value: *cmp.Or(c.Value, new(""))}
			}
		}
	}
	if err != nil {
		return nil, fmt.Errorf("create the topic in Stela: %w", err)
	}
	return created, nil
}

// checkCreation returns what would keep this user from creating a copy, other than a topic with its name.
func (l *Link) checkCreation(ctx context.Context, s *survey, p *pair) error {
	if _, err := l.createCopy(ctx, s, p, nil, true); !hasCode(err, kerr.TopicAlreadyExists) {
		return err
	}
	return nil
}

// createMissing adds the topics and partitions that only the source has. A later round gives them
// their configs, and then their records.
func (l *Link) createMissing(ctx context.Context, s *survey) {
	inParallel(l.describeSources(ctx, s.in(Unlinked)), func(p *pair) {
		if p.unwritten != nil {
			return
		}
		if _, err := l.createCopy(ctx, s, p, nil, false); err == nil {
			l.logger.Info("created a copy", "topic", p.name, "partitions", len(p.source.partitions))
		} else if !hasCode(err, kerr.TopicAlreadyExists) { // Another link may have been faster.
			p.fail(err)
		}
	})
	for _, p := range s.in(Copying) {
		if len(p.copy.partitions) == len(p.source.partitions) {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, requestTimeout)
		responses, err := l.target.admin.UpdatePartitions(limited, len(p.source.partitions), p.name)
		cancel()
		if err = cmp.Or(err, withMessage(responses[p.name].Err, new(responses[p.name].ErrMessage))); err != nil {
			p.problem = fmt.Errorf("add partitions in Stela: %w", err)
		}
	}
}

func hasCode(err error, code *kerr.Error) bool {
	found, ok := errors.AsType[*kerr.Error](err)
	return ok && found.Code == code.Code
}
