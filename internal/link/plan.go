package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A Plan says what Run would do.
type Plan struct {
	Topics []PlannedTopic `json:"topics"`
	Groups []string       `json:"groups"`
	// Bytes estimates what is still to be copied, all of which each node stores.
	Bytes int64 `json:"bytes"`
	// FreeBytes is the space on Stela's fullest node, or -1 if the user may not see it.
	FreeBytes int64 `json:"freeBytes"`
	// LeftBehind describes what does not carry over.
	LeftBehind []string `json:"leftBehind"`
	// Unmatched are the patterns that match no topic of the source.
	Unmatched []string `json:"unmatched,omitempty"`
	// UnmatchedGroups are the patterns that match no group.
	UnmatchedGroups []string `json:"unmatchedGroups,omitempty"`
}

// Fits reports whether the copies leave a fifth of the free space for the index and the reserve.
func (p *Plan) Fits() bool { return p.Bytes <= p.FreeBytes/5*4 }

// A PlannedTopic is a topic with the estimated size of what is still to be copied.
type PlannedTopic struct {
	TopicStatus
	Bytes int64 `json:"bytes"`
}

// Plan changes nothing in either cluster.
func (l *Link) Plan(ctx context.Context) (*Plan, error) {
	s, err := l.survey(ctx, l.config.Topics.selects)
	if err != nil {
		return nil, err
	}
	plan := &Plan{Topics: []PlannedTopic{}, Groups: []string{}, FreeBytes: l.freeBytes(ctx), LeftBehind: l.leftBehind(ctx, s)}
	sizes, bytes := l.sourceSizes(ctx), map[string]int64{}
	for _, p := range l.describeSources(ctx, slices.Concat(s.in(Unlinked), s.in(Copying))) {
		omitted, err := l.planConfigs(ctx, s, p)
		p.fail(err)
		for _, config := range slices.Sorted(maps.Keys(omitted)) {
			plan.LeftBehind = append(plan.LeftBehind, fmt.Sprintf("%s of topic %s: %s", config, p.name, omitted[config]))
		}
		bytes[p.name] = int64(l.bytesPerOffset(ctx, p, sizes) * float64(p.status().Behind))
		plan.Bytes += bytes[p.name]
	}
	status, err := l.statusWithGroups(ctx, s)
	plan.Unmatched, plan.UnmatchedGroups = status.Unmatched, status.UnmatchedGroups
	for _, t := range status.Topics {
		plan.Topics = append(plan.Topics, PlannedTopic{t, bytes[t.Topic]})
	}
	for _, g := range slices.DeleteFunc(status.Groups, func(g GroupStatus) bool { return g.onlyInStela }) {
		for _, topic := range g.LeftOut {
			plan.LeftBehind = append(plan.LeftBehind, fmt.Sprintf("topic %s, which group %s reads too: select it before the group moves", topic, g.Group))
		}
		if g.Problem == "" {
			plan.Groups = append(plan.Groups, g.Group)
		} else {
			plan.LeftBehind = append(plan.LeftBehind, fmt.Sprintf("group %s: %s", g.Group, g.Problem))
		}
	}
	return plan, err
}

func (l *Link) planConfigs(ctx context.Context, s *survey, p *pair) (omissions, error) {
	omitted := omissions{}
	if existing := cmp.Or(p.copy, p.unwritten); existing != nil {
		if l.target.describeConfigs(ctx, []*topic{existing}); existing.err == nil {
			changes(p.source.configs, existing.configs, s.target.brokers, omitted)
		}
		return omitted, existing.err
	}
	defaults, err := l.createCopy(ctx, s, p, nil, true)
	if err != nil {
		return nil, err
	}
	return omitted, applyAccepted(changes(p.source.configs, defaults, s.target.brokers, omitted), omitted, func(set settings) error {
		_, err := l.createCopy(ctx, s, p, set, true)
		return err
	})
}

// logDirs returns what the brokers tell this user about their disks, which may be nothing.
func (c *cluster) logDirs(ctx context.Context) kadm.DescribedAllLogDirs {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	dirs, _ := c.admin.DescribeAllLogDirs(ctx, nil)
	return dirs
}

func (l *Link) freeBytes(ctx context.Context) int64 {
	free := int64(unknown)
	l.target.logDirs(ctx).Each(func(dir kadm.DescribedLogDir) {
		if dir.Err == nil && dir.TotalBytes > 0 && (free == unknown || dir.UsableBytes < free) {
			free = dir.UsableBytes
		}
	})
	return free
}

// sourceSizes returns the size of each partition's largest replica.
func (l *Link) sourceSizes(ctx context.Context) map[partitionName]int64 {
	sizes := map[partitionName]int64{}
	l.source.logDirs(ctx).Each(func(dir kadm.DescribedLogDir) {
		dir.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			name := partitionName{p.Topic, p.Partition}
			sizes[name] = max(sizes[name], p.Size)
		})
	})
	return sizes
}

// bytesPerOffset estimates from the sizes on the source's disks. If these are hidden or omit tiered
// records, it uses a sample. It always fetches that, to find out whether the user may read the topic.
func (l *Link) bytesPerOffset(ctx context.Context, p *pair, sizes map[partitionName]int64) float64 {
	var (
		bytes, offsets int64
		longest        *partition
	)
	for _, source := range p.source.partitions {
		if min(source.start, source.end) == unknown {
			continue
		}
		bytes, offsets = bytes+sizes[source.partitionName], offsets+source.end-source.start
		if longest == nil || source.end-source.start > longest.end-longest.start {
			longest = source
		}
	}
	if longest == nil {
		return 0
	}
	if sampleBytes, sampleOffsets, err := l.source.sample(ctx, longest); err != nil {
		p.fail(fmt.Errorf("read the source: %w", err))
	} else if bytes == 0 || p.source.configs["remote.storage.enable"].value == "true" {
		bytes, offsets = sampleBytes, sampleOffsets
	}
	return float64(bytes) / float64(max(offsets, 1))
}

// leftBehind describes what the source has besides topics and the groups' offsets.
func (l *Link) leftBehind(ctx context.Context, s *survey) []string {
	ctx, cancel := context.WithTimeout(ctx, 2*requestTimeout)
	defer cancel()
	notes, admin := []string{}, l.source.admin
	note := func(what string, count int, err error, advice string) {
		switch {
		case hasCode(err, kerr.ClusterAuthorizationFailed):
			notes = append(notes, fmt.Sprintf("%s, which the source does not list for this user: %s", what, advice))
		case err != nil && !errors.Is(err, kerr.SecurityDisabled):
			// Kafka lists quotas only since 2.6, and users since 2.7.
			notes = append(notes, fmt.Sprintf("%s, if the source has any: %s", what, advice))
		case count > 0:
			notes = append(notes, fmt.Sprintf("%s (%d): %s", what, count, advice))
		}
	}
	filter := kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Operations().Allow().AllowHosts().Deny().DenyHosts()
	results, err := admin.DescribeACLs(ctx, filter)
	acls := 0
	for _, result := range results {
		acls, err = acls+len(result.Described), cmp.Or(err, result.Err)
	}
	note("ACLs", acls, err, "create them with 'stela acl'")
	users, err := l.source.countUsers(ctx)
	note("SCRAM users", users, err, "create them with 'stela user set'")
	quotas, err := admin.DescribeClientQuotas(ctx, false, nil)
	note("quotas", len(quotas), err, "set them with 'stela quota'")
	notes = append(notes, l.groupsLeftBehind(ctx, s)...)
	for _, t := range s.source.selected(func(name string) bool { return strings.HasPrefix(name, internalPrefix) && s.named[name] == nil }) {
		notes = append(notes, fmt.Sprintf("topic %s: its name looks internal; to copy it, name it in --topics", t.name))
	}
	return notes
}

// countUsers asks for all users with an empty list. If Kafka denies a request with a null list, it
// logs an exception and never responds.
func (c *cluster) countUsers(ctx context.Context) (int, error) {
	request := &kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{}}
	response, err := request.RequestWith(ctx, c.kafka)
	if err != nil {
		return 0, err
	}
	return len(response.Results), kerr.ErrorForCode(response.ErrorCode)
}
