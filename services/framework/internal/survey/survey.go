package framework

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

// A survey gathers what package deploy needs to know about a program's past. It writes nothing.
type survey struct {
	log         *client.Client
	logger      *slog.Logger
	definitions []Definition
	data        state.Config // has no FS if there is no directory to look at
	shared      bool         // each component has a subdirectory of data
	// strict makes a missing permission an error. An instance goes on instead, and names it in its status.
	strict bool
	sample int // the number of partitions to read of each topic; 0 for all
	// starts has the result of storedStarts for each definition, once compare has returned.
	starts []map[reaction]time.Time
}

func definitionsOf(components []Component) (definitions []Definition) {
	for _, c := range components {
		definitions = append(definitions, c.Definition())
	}
	return definitions
}

// compare returns the findings of each component, without those that the stored events refute.
func (s *survey) compare(ctx context.Context) (program deploy.Program, results []deploy.Findings, err error) {
	program.IsPlan = s.strict
	program.Components = make([]deploy.Component, len(s.definitions))
	inspections := make([]inspection, len(s.definitions))
	s.starts = nil
	for i := range s.definitions {
		inspections[i] = inspection{survey: s, definition: s.definitions[i], shared: checkpoints.NewLog()}
		if program.Components[i], err = inspections[i].component(ctx); err != nil {
			return program, nil, err
		}
		s.starts = append(s.starts, inspections[i].definition.starts)
	}
	if s.shared && slices.ContainsFunc(program.Components, func(c deploy.Component) bool { return len(c.Past) == 0 }) {
		if program.Directories, err = s.entityDirectories(ctx); err != nil {
			return program, nil, err
		}
	}
	program.Outsiders = sync.OnceValue(func() (outsiders []deploy.Component) {
		outsiders, err = s.outsiders(ctx)
		return outsiders
	})
	results = deploy.Compare(program)
	for i := 0; i < len(results) && err == nil; i++ {
		results[i], err = inspections[i].confirm(ctx, results[i])
	}
	return program, results, err
}

// component reads a component's checkpoint topic, and returns its past.
func (n *inspection) component(ctx context.Context) (c deploy.Component, err error) {
	s, d, shared := n.survey, &n.definition, n.shared
	c = deploy.Component{Release: d.describe()}
	for i := range s.definitions {
		if other := &s.definitions[i]; other.Name != d.Name && other.Topic != "" {
			c.Release.Siblings = append(c.Release.Siblings, other.StoredName())
		}
	}
	slices.Sort(c.Release.Siblings)
	end, err := s.readCheckpoints(ctx, d.checkpointTopic(), shared)
	if s.excuse(err) != nil {
		return c, err
	}
	n.resolveStarts(&c)
	topic, _ := shared.Length("")
	if c.Past = shared.Releases(); len(c.Past) == 0 {
		// An operator may have created the topic for a new entity, so there only its records count.
		if shape := s.storedShape(d); shape != "" || end.Events() > 0 || end != nil && d.Topic == "" {
			c.Past = append(c.Past, deploy.Earlier(c.Release, topic, shared.EarlierEvents(), shape))
		}
		if c.Writer, err = s.writerOf(ctx, d); err != nil {
			return c, err
		}
	} else if events := shared.EarlierEvents(); len(events) > 0 {
		c.Past = slices.Insert(c.Past, 0, deploy.Earlier(c.Release, topic, events, ""))
	}
	if c.IsDeployed() && !s.strict {
		return c, nil
	}
	if n.foldID = foldIDOf(c.Release); c.KeepsState() {
		n.foldID = foldIDOf(c.Past[len(c.Past)-1])
	}
	for _, topic := range d.foldedTopics() {
		retained, err := s.retained(ctx, topic)
		if err != nil {
			return c, err
		}
		if c.Trimmed = c.Trimmed || retained.start.Events() > 0; topic == d.Topic {
			c.IsEmpty, n.partitions = retained.isEmpty, int32(len(retained.end[topic]))
		}
	}
	c.IgnoresRecords = len(c.Past) > 0 && !shared.HasJournal(c.Past[len(c.Past)-1].FoldID())
	c.Records = s.countRecords(ctx, c.Release.Reads)
	return c, nil
}

// resolveStarts gives the definition and its description the stored starts. A StartAt that reads the clock thus makes no new release.
func (n *inspection) resolveStarts(c *deploy.Component) {
	stored := n.definition.storedStarts(n.shared)
	for i := range c.Release.Reads {
		read := &c.Release.Reads[i]
		r := reaction{Topic: read.Topic, Type: read.Type}
		wanted, isDeclared := n.definition.starts[r]
		start, found := earliestStart(stored, r)
		if isDeclared && found {
			read.Start = new(start.UTC())
		}
		if isDeclared && wanted.After(start) {
			c.KeptStarts = append(c.KeptStarts, read.Input)
		}
	}
	n.definition.starts = stored
}

// outsiders implements deploy.Program.Outsiders.
func (s *survey) outsiders(ctx context.Context) (components []deploy.Component, err error) {
	ids, err := s.log.TopicIDs(ctx) // Without names, it lists all topics.
	if err != nil {
		return nil, s.excuse(err)
	}
	for _, topic := range slices.Sorted(maps.Keys(ids)) {
		if !strings.HasSuffix(topic, "-checkpoints") || slices.ContainsFunc(s.definitions, func(d Definition) bool { return d.checkpointTopic() == topic }) {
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
		c := deploy.Component{Release: past[len(past)-1], Past: past}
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

func (s *survey) excuse(err error) error {
	if !s.strict && client.IsDenied(err) {
		return nil
	}
	return err
}

// readCheckpoints returns the end of a checkpoint topic, or nil if it does not exist.
func (s *survey) readCheckpoints(ctx context.Context, topic string, into *checkpoints.Log) (client.Offsets, error) {
	if ids, err := s.log.TopicIDs(ctx, topic); err != nil || ids[topic] == "" {
		return nil, err
	}
	end, err := readCheckpoints(ctx, s.log, topic, into)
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

func (s *survey) retained(ctx context.Context, topic string) (r topicRange, err error) {
	ids, err := s.log.TopicIDs(ctx, topic)
	if r.id = ids[topic]; r.id != "" {
		if r.start, err = s.log.StartOffsets(ctx, topic); err == nil {
			r.end, err = s.log.StableOffsets(ctx, topic)
			r.isEmpty = err == nil && r.end.Events() == 0
		}
	}
	return r, s.excuse(err)
}

// countRecords leaves out the topics that do not respond, because commands do not wait for inputs.
func (s *survey) countRecords(ctx context.Context, reads []deploy.Read) map[string]int64 {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	counts := map[string]int64{}
	for _, read := range slices.CompactFunc(slices.Clone(reads), func(a, b deploy.Read) bool { return a.Topic == b.Topic }) {
		if r, err := s.retained(ctx, read.Topic); err == nil {
			counts[read.Topic] = r.end.Events() - r.start.Events()
		} else {
			s.logger.Warn("past inputs cannot be counted", "topic", read.Topic, "error", err)
		}
	}
	return counts
}

// storedShape returns the shape in a component's directory, or "". The session reports a directory
// that cannot be opened.
func (s *survey) storedShape(d *Definition) (shape string) {
	config := s.data
	if s.shared {
		config.Dir = filepath.Join(config.Dir, d.StoredName())
	}
	if d.shape == "" || config.FS == nil || !state.Exists(config.FS, config.Dir) {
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
func (s *survey) entityDirectories(ctx context.Context) (entities []string, err error) {
	names, _ := s.data.FS.List(s.data.Dir) // A new instance has no directory yet.
	for _, name := range names {
		isKept := slices.ContainsFunc(s.definitions, func(d Definition) bool { return d.StoredName() == name })
		if isKept || !state.Exists(s.data.FS, filepath.Join(s.data.Dir, name)) {
			continue
		}
		shared := checkpoints.NewLog()
		_, err := s.readCheckpoints(ctx, (&Definition{Name: name}).checkpointTopic(), shared)
		if topic, _ := shared.Length(""); topic != "" || client.IsDenied(err) {
			entities = append(entities, name)
		} else if err != nil {
			return nil, err
		}
	}
	return entities, nil
}
