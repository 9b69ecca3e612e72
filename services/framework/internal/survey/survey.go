package survey

import (
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/state"
)

// optionalWait limits the reads whose results are only logged, because commands must not wait for inputs.
// It is shorter than the time that the shop's gateway waits for a service's response.
const optionalWait = 3 * time.Second

// A Survey gathers what package deploy needs to know about a program's past.
type Survey struct {
	Log        *client.Client
	Logger     *slog.Logger
	Components []Component
	Data       state.Config // has no FS if there is no directory to look at
	Shared     bool         // each component has a subdirectory of Data
	// IsPlan makes a missing permission an error. An instance goes on instead, and names it in its status.
	IsPlan bool
	Sample int // the number of partitions to read of each topic; 0 for all
}

// Compare returns the findings of each component, without those that the stored events refute.
func (s *Survey) Compare(ctx context.Context) (program deploy.Program, results []deploy.Findings, err error) {
	program.IsPlan = s.IsPlan
	program.Components = make([]deploy.Component, len(s.Components))
	inspections := make([]inspection, len(s.Components))
	for i := range s.Components {
		inspections[i] = inspection{Survey: s, component: &s.Components[i], checkpoints: checkpoints.NewLog()}
		if program.Components[i], err = inspections[i].past(ctx); err != nil {
			return program, nil, err
		}
	}
	if s.Shared && s.Data.FS != nil && slices.ContainsFunc(program.Components, func(c deploy.Component) bool { return len(c.Past) == 0 }) {
		if program.Directories, err = s.entityDirectories(ctx); err != nil {
			return program, nil, err
		}
	}
	program.Outsiders = sync.OnceValue(func() (outsiders []deploy.Component) {
		outsiders, err = s.outsiders(ctx)
		return outsiders
	})
	if s.IsPlan {
		program.Outsiders() // The verdict on a rollback needs them later, when an error could not be returned.
	}
	results = deploy.Compare(program)
	for i := 0; i < len(results) && err == nil; i++ {
		results[i], err = inspections[i].confirm(ctx, results[i])
	}
	return program, results, err
}

// past reads a component's checkpoint topic, and returns the component with its earlier releases.
func (n *inspection) past(ctx context.Context) (c deploy.Component, err error) {
	s, d, shared := n.Survey, n.component, n.checkpoints
	c = deploy.Component{Release: d.Release, IsExternal: d.IsExternal, AcceptedRetention: d.AcceptedRetention}
	c.Release.Reads = slices.Clone(c.Release.Reads) // resolveStarts changes them.
	for i := range s.Components {
		if other := &s.Components[i]; other.Name != d.Name && other.Release.Topic != "" {
			c.Release.Siblings = append(c.Release.Siblings, other.Release.Name)
		}
	}
	slices.Sort(c.Release.Siblings)
	end, err := s.readCheckpoints(ctx, d.CheckpointTopic, shared)
	if s.excuse(err) != nil {
		return c, err
	}
	n.resolveStarts(&c)
	topic, _ := shared.Length("")
	var shape string
	if c.Past = shared.Releases(); len(c.Past) == 0 || !s.IsPlan { // A plan locks the directory only if the log says nothing.
		shape = s.storedShape(d)
	}
	var hasLostCheckpoints bool
	if c.Stored = deploy.ParseShape(shape).Conditions(); len(c.Past) == 0 {
		// An operator may have created the topic for a new entity, so there only its records count.
		if shape != "" || end.Events() > 0 || end != nil && d.Release.Topic == "" {
			c.Past = append(c.Past, deploy.Earlier(c.Release, topic, shared.EarlierEvents(), shape))
		}
		var hasOutbox bool
		c.Writer, hasOutbox, err = s.writerOf(ctx, d)
		if err != nil {
			return c, err
		}
		hasLostCheckpoints = len(c.Past) > 0 || c.Writer != "" || hasOutbox
	} else if events := shared.EarlierEvents(); len(events) > 0 {
		c.Past = slices.Insert(c.Past, 0, deploy.Earlier(c.Release, topic, events, ""))
	}
	if !hasLostCheckpoints {
		c.Unstarted, err = n.unstarted(ctx)
		if err != nil {
			return c, err
		}
	}
	if c.IsDeployed() && !s.IsPlan {
		return c, nil
	}
	if !s.IsPlan {
		c.RanUntil = shared.RanUntil(s.identity(d), c.Release.ID())
	}
	for _, topic := range d.FoldedTopics {
		retained, err := s.retained(ctx, topic)
		if err != nil {
			return c, err
		}
		c.Events += retained.end.Events() - retained.start.Events()
		if c.Trimmed = c.Trimmed || retained.start.Events() > 0; topic == d.Release.Topic {
			c.IsEmpty, n.partitions = retained.isEmpty, int32(len(retained.end[topic]))
		}
	}
	c.FinishedBackfills, c.EndedBackfills = shared.Backfills(n.partitions)
	c.Records, c.Retention = s.countRecords(ctx, c.Release.Reads), map[string]deploy.Retention{}
	for _, topic := range c.ProjectedTopics() {
		if c.Retention[topic], err = RetentionOf(ctx, s.Log, topic); err != nil {
			return c, err
		}
	}
	return c, nil
}

// RetentionOf returns what is known about the retention of a topic.
func RetentionOf(ctx context.Context, log *client.Client, topic string) (deploy.Retention, error) {
	switch cleanup, err := log.TopicCleanup(ctx, topic); {
	case client.IsUnknownTopic(err):
		return deploy.Undecided, nil
	case client.IsDenied(err):
		if ids, _ := log.TopicIDs(ctx, topic); ids[topic] == "" { // The instance waits for the topic, or for any access to it.
			return deploy.Undecided, nil
		}
		return deploy.Hidden, nil
	case cleanup.Expires:
		return deploy.Limited, nil
	case cleanup.Compacted:
		return deploy.Compacted, nil
	default:
		return deploy.Unlimited, err
	}
}

// outsiders implements deploy.Program.Outsiders.
func (s *Survey) outsiders(ctx context.Context) (components []deploy.Component, err error) {
	ids, err := s.Log.TopicIDs(ctx) // Without names, it lists all topics.
	if err != nil {
		return nil, s.excuse(err)
	}
	for _, topic := range slices.Sorted(maps.Keys(ids)) {
		if !strings.HasSuffix(topic, "-checkpoints") || slices.ContainsFunc(s.Components, func(d Component) bool { return d.CheckpointTopic == topic }) {
			continue
		}
		shared := checkpoints.NewLog()
		if _, err := s.readCheckpoints(ctx, topic, shared); err != nil && !client.IsDenied(err) {
			return nil, err
		}
		past := shared.Releases()
		if len(past) == 0 {
			continue
		}
		c := deploy.Component{Release: past[len(past)-1], Past: past, DeployedAt: shared.DeployedAt()}
		if c.Release.Topic != "" {
			retained, err := s.retained(ctx, c.Release.Topic)
			if err != nil && !client.IsDenied(err) {
				return nil, err
			}
			c.IsEmpty = retained.isEmpty
		}
		components = append(components, c)
	}
	return components, nil
}

func (s *Survey) excuse(err error) error {
	if !s.IsPlan && client.IsDenied(err) {
		return nil
	}
	return err
}

// readCheckpoints returns the end of a checkpoint topic, or nil if it does not exist.
func (s *Survey) readCheckpoints(ctx context.Context, topic string, into *checkpoints.Log) (client.Offsets, error) {
	if ids, err := s.Log.TopicIDs(ctx, topic); err != nil || ids[topic] == "" {
		return nil, err
	}
	end, err := into.Load(ctx, s.Log, topic)
	if err != nil {
		return nil, err
	}
	return end, nil
}

// A topicRange is the part of a topic that can be read. It is empty if the topic does not exist.
type topicRange struct {
	id         string
	start, end client.Offsets
	isEmpty    bool // the topic exists, and has never had a record
}

func (s *Survey) retained(ctx context.Context, topic string) (topicRange, error) {
	r, err := s.readRange(ctx, topic)
	return r, s.excuse(err)
}

func (s *Survey) readRange(ctx context.Context, topic string) (r topicRange, err error) {
	ids, err := s.Log.TopicIDs(ctx, topic)
	if r.id = ids[topic]; r.id != "" {
		if r.start, err = s.Log.StartOffsets(ctx, topic); err == nil {
			r.end, err = s.Log.StableOffsets(ctx, topic)
			r.isEmpty = err == nil && r.end.Events() == 0
		}
	}
	return r, err
}

// countRecords leaves out the topics that it may not read or that do not respond, because commands do not wait for inputs.
func (s *Survey) countRecords(ctx context.Context, reads []deploy.Read) map[string]int64 {
	ctx, cancel := context.WithTimeout(ctx, optionalWait)
	defer cancel()
	counts := map[string]int64{}
	for _, read := range slices.CompactFunc(slices.Clone(reads), func(a, b deploy.Read) bool { return a.Topic == b.Topic }) {
		if r, err := s.readRange(ctx, read.Topic); err == nil {
			counts[read.Topic] = r.end.Events() - r.start.Events()
		} else {
			s.Logger.Warn("past inputs cannot be counted", "topic", read.Topic, "error", err)
		}
	}
	return counts
}

// directory returns the configuration of a component's directory, and whether that has a state.
func (s *Survey) directory(d *Component) (config state.Config, exists bool) {
	config = s.Data
	config.ReadOnly = true
	if s.Shared {
		config.Dir = filepath.Join(config.Dir, d.Release.Name)
	}
	return config, config.FS != nil && state.Exists(config.FS, config.Dir)
}

// identity returns the id of the instance that has run in a component's directory, or "".
func (s *Survey) identity(d *Component) string {
	config, exists := s.directory(d)
	if !exists {
		return ""
	}
	id, _ := state.Identity(config) // The session reports a directory that cannot be read.
	return id
}

// storedShape returns the shape in a component's directory, or "". The session reports a directory
// that cannot be opened.
func (s *Survey) storedShape(d *Component) (shape string) {
	config, exists := s.directory(d)
	if d.Release.Rows == "" || !exists {
		return ""
	}
	database, err := state.Open(config)
	if err != nil {
		return ""
	}
	tx := database.Begin()
	if len(tx.Folded()) > 0 {
		shape = tx.Shape()
	}
	tx.Discard()
	_ = database.Close() // Nothing was written.
	return shape
}

// entityDirectories returns the names of the entities that have run in the data directory. One whose
// checkpoints the program may no longer read counts too.
func (s *Survey) entityDirectories(ctx context.Context) (entities []string, err error) {
	names, _ := s.Data.FS.List(s.Data.Dir) // A new instance has no directory yet.
	for _, name := range names {
		isKept := slices.ContainsFunc(s.Components, func(d Component) bool { return d.Release.Name == name })
		if isKept || !state.Exists(s.Data.FS, filepath.Join(s.Data.Dir, name)) {
			continue
		}
		shared := checkpoints.NewLog()
		_, err := s.readCheckpoints(ctx, checkpoints.TopicOf(name), shared)
		if topic, _ := shared.Length(""); topic != "" || client.IsDenied(err) {
			entities = append(entities, name)
		} else if err != nil {
			return nil, err
		}
	}
	return entities, nil
}
