package framework

import (
	"context"
	"sync"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// start makes the session ready. The sequence is the same for all stores.
func (s *session) start(ctx context.Context, identity string, first []event.StoredEvent) error {
	if err := s.openStore(ctx); err != nil {
		return err
	}
	folded, _ := s.folded.Current()
	end, err := s.topics.awaitEndOffsets(ctx, s.definition.foldedTopics(), folded)
	if err != nil {
		return err
	}
	s.target.Store(end.Events())
	s.partitions.Store(int32(len(end[s.definition.Topic])))
	for _, topic := range s.declared {
		if partitions := len(end[topic.Name]); topic.Name == s.definition.Topic && partitions < int(topic.Partitions) {
			s.logger.Warn("an existing topic keeps its partitions, which limit how many instances share the work",
				"service", s.definition.Name, "partitions", partitions, "declared", topic.Partitions)
		}
	}
	for _, step := range []func() error{
		func() error { return s.topics.checkLateTopics(ctx) },
		func() error { return s.shared.open(ctx) },
		func() error { return s.shared.checkOwnTopic(end) },
		func() error { return s.shared.resetAfterLoss(ctx) },
		func() error { return s.shared.declare(ctx, s.partitions.Load()) },
		func() error { s.announcer.start(identity); return nil },
		func() error { return s.release.awaitSiblings(ctx) },
		func() error { return s.store.prepare(ctx) },
		func() error { return s.follow(ctx, atCheckpoints(end, folded), end) },
		func() error { return s.migration.run(ctx) },
		func() error { return s.routes.open(ctx, identity) },
		func() error { return s.core.lot.BindStreams(s.definition.routesTopic(), s.routes.Cohort()) },
		func() error { s.shared.announceTopic(ctx); return nil },
		func() error { return s.writer.submitInitial(ctx, first) },
		func() error { return s.store.tend(ctx) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	s.ready.Store(true)
	s.logger.Info("caught up", "service", s.definition.Name, "events", end.Events())
	return nil
}

// openStore opens the store. PostgreSQL can delay that for a whole outage, so the instance meanwhile measures
// its lag and announces itself.
func (s *session) openStore(ctx context.Context) error {
	if s.definition.external == nil {
		return s.store.open(ctx)
	}
	waiting, stop := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	defer reporting.Wait()
	defer stop()
	reporting.Go(func() { s.announcer.runEarly(waiting) })
	reporting.Go(func() {
		_ = every(waiting, monitorInterval, func() error { s.measureEnd(waiting); return nil })
	})
	return s.store.open(ctx)
}

// measureEnd lets the lag grow older before watchLog runs.
func (s *session) measureEnd(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	if end, err := s.client.EndOffsets(ctx, s.definition.foldedTopics()...); err == nil {
		s.topics.monitor.recordEnd(s.now(), end, s.knownFolded())
	}
}

// follow starts the loops that read the log, and waits until the store has reached end, if it has to.
func (s *session) follow(ctx context.Context, from, end client.Offsets) error {
	await := s.folded.AwaitOffsets
	if s.division != nil {
		s.division.open(ctx, from, end)
		await = s.division.awaitStart
	}
	s.spawn(func(ctx context.Context) error { return s.store.fold(ctx, from) })
	s.spawn(func(ctx context.Context) error { return s.watchLog(ctx, end) })
	if s.shared.producer != nil {
		s.spawn(s.shared.follow)
	}
	return await(ctx, end)
}
