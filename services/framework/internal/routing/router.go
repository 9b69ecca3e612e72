package routing

import (
	"context"
	"fmt"
	"sync"

	"github.com/stela-db/stela/client"
)

// An Input is a record that a reaction gets.
type Input struct {
	Reaction string
	TopicID  string
	Record   *client.Record
	// Streams is this instance's choice, which must pass Check. Route replaces it with the one that counts.
	Streams []string
	// Failure is why this instance has no choice. Route clears it if the input already has its streams.
	Failure error
}

// A Router routes inputs for one goroutine. It keeps the last block of each partition in memory.
type Router struct {
	log    *Log
	blocks map[partition]*block
}

type partition struct {
	topicID string
	number  int32
}

// Router returns a new router.
func (l *Log) Router() *Router { return &Router{log: l, blocks: map[partition]*block{}} }

// Route gives inputs the streams that they have for all instances, now and later. The inputs of each
// partition must be in order. After an error, the call can be repeated.
func (r *Router) Route(ctx context.Context, inputs []*Input) error {
	all, err := r.log.leased(ctx)
	if err != nil {
		return err
	}
	open := map[*block][]*Input{}
	for _, in := range inputs {
		if p := all.Reactions[in.Reaction]; p.Recorded {
			p.applyRule(in)
			b := r.blockOf(all.ID, in)
			open[b] = append(open[b], in)
		}
	}
	if len(open) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	failures := make(chan error, len(open))
	var wait sync.WaitGroup
	for b, inputs := range open { // The client sends these appends in one request.
		wait.Go(func() {
			if err := b.settle(ctx, inputs); err != nil {
				failures <- err
			}
		})
	}
	wait.Wait()
	close(failures)
	return <-failures
}

// applyRule chooses the stream of an input from before a change.
func (p plan) applyRule(in *Input) {
	r := in.Record
	if p.End == nil || p.End.TopicID != in.TopicID || r.Offset >= p.End.Offsets.Offset(r.Topic, r.Partition) {
		return
	}
	// If the rule fails, the instances that had it have parked the input.
	if stream, err := p.Rule.Chooser()(string(r.Key), r.Value); err == nil && Check([]string{stream}) == nil {
		in.Streams, in.Failure = []string{stream}, nil
	}
}

func (r *Router) blockOf(plansID string, in *Input) *block {
	of, number := partition{in.TopicID, in.Record.Partition}, in.Record.Offset/blockOffsets
	if b := r.blocks[of]; b == nil || b.number != number {
		key := fmt.Sprintf("%s/%s/%d/%d", plansID, of.topicID, of.number, number)
		r.blocks[of] = &block{stream: r.log.config.Client.Stream(r.log.config.Topic, key), number: number, routes: map[recordID][]string{}}
	}
	return r.blocks[of]
}
