package survey

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/state"
)

// maxReplayInMemory is the length of a partition from which its replay gets a database on disk.
const maxReplayInMemory = 4096

// replay counts the streams of one partition that the release would park. read passes its records to a function.
func (n *inspection) replay(topic string, partition topicRange, read func(func(*client.Record) error) error, probes []*deploy.Probe) (err error) {
	database, remove, err := n.openScratch(partition.end.Events())
	if err != nil {
		return fmt.Errorf("the check needs a directory for the state of one partition: %w", err)
	}
	defer func() { err = errors.Join(err, remove()) }()
	dropped := n.checkpoints.DroppedEvents(func(string) string { return partition.id })
	decode, known := n.component.Decoder(topic), n.checkpoints.ParkedEvents()
	return n.component.Replay(Partition{Topic: topic, Database: database, Dropped: dropped, Read: read}, func(first *client.Record) {
		e, isEvent := decode(*first)
		eventType, _ := first.LastHeader(event.HeaderType)
		isKnown := known[state.RecordPosition{Topic: topic, Partition: first.Partition, Offset: first.Offset}]
		for _, p := range probes {
			p.AddParked(string(first.Key), string(eventType), isEvent && e.IsReadable, isKnown)
		}
	})
}

// openScratch returns an empty database for a number of records, and the function that removes it.
func (s *Survey) openScratch(records int64) (_ *state.Database, remove func() error, err error) {
	if records < maxReplayInMemory {
		return state.NewScratch(), func() error { return nil }, nil
	}
	config := state.Config{FS: s.Data.FS, Dir: filepath.Join(s.Data.Dir, ".check"), Logger: s.Logger}
	if s.IsPlan || config.Dir == ".check" {
		config.FS = state.OSFS()
		if config.Dir, err = os.MkdirTemp("", "stela-plan-"); err != nil {
			return nil, nil, fmt.Errorf("%w; set TMPDIR", err)
		}
	} else if config.FS == nil {
		config.FS = state.OSFS()
	}
	database, err := state.OpenNext(config)
	return database, func() error { return errors.Join(database.Close(), config.FS.RemoveAll(config.Dir)) }, err
}
