package framework

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/oncall"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// operatorInput is the type of an input with an operator's action.
const operatorInput = "operator's action"

// oncallService implements oncall.Service.
type oncallService struct{ service *Service }

func (o oncallService) Names(ctx context.Context) (names []oncall.Name, err error) {
	if !o.service.definition.isEntity {
		return nil, nil
	}
	current, err := o.service.awaitSession(ctx)
	if err != nil {
		return nil, unavailableProblem(err)
	}
	kinds := map[deploy.Kind]oncall.Kind{deploy.Call: oncall.Calls, deploy.Timer: oncall.Timers}
	for _, n := range current.definition.outbox {
		name := oncall.Name{Kind: kinds[n.kind], Declared: n.name, Effect: n.stored(), HandlesFailure: n.handlesFailure}
		if n.kind == deploy.Timer {
			name.HasFired = func(tx *state.Tx, stream, key string) bool {
				_, found := tx.Cause(timerCause(stream, n.firstNames.of(deploy.Timer, n.name), key))
				return found
			}
		}
		names = append(names, name)
	}
	for _, item := range (deploy.Component{Release: current.release.Release, Past: current.shared.Releases()}).Undeclared() {
		names = append(names, oncall.Name{Kind: kinds[item.Kind], Declared: item.Name, Effect: item.Kind.Effect(item.Name), IsUndeclared: true})
	}
	return names, nil
}

func (o oncallService) Read(ctx context.Context, stream string, visit func([]oncall.Source)) error {
	current, err := o.service.awaitSession(ctx)
	if err == nil && stream != "" {
		err = o.readStream(ctx, current, stream, visit)
	} else if err == nil {
		err = o.readAll(ctx, current, visit)
	}
	return readProblem(err)
}

func (o oncallService) End(ctx context.Context) ([]int64, error) {
	current, err := o.service.awaitSession(ctx)
	if err != nil {
		return nil, unavailableProblem(err)
	}
	topic := current.definition.Topic
	end, err := current.topics.awaitEndOffsets(ctx, []string{topic}, nil)
	return end[topic], readProblem(err)
}

func (o oncallService) CheckMove(ctx context.Context) error {
	if !o.service.definition.isEntity {
		return nil
	}
	current, err := o.service.awaitSession(ctx)
	if err == nil {
		err = current.shared.awaitEnd(ctx)
	}
	if err != nil {
		return readProblem(err)
	}
	for _, instance := range current.shared.Running(time.Now().Add(-3 * announcePeriod)) {
		if !instance.KeepsInputTime {
			return oncall.OlderInstance(fmt.Sprintf("on host %q", instance.Host))
		}
	}
	return nil
}

// readProblem returns the response to a failure to read the log.
func readProblem(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errReplay) {
		return web.NewProblem(http.StatusServiceUnavailable, "the list would not be current, because the log does not respond; see 'stela cluster health'").WithRetryAfter(1)
	}
	return unavailableProblem(err)
}

func (o oncallService) readStream(ctx context.Context, current *session, stream string, visit func([]oncall.Source)) error {
	view, err := current.writer.open(ctx, stream, true)
	if err != nil {
		return err
	}
	defer view.close()
	if err := view.catchUp(ctx); err != nil {
		return err
	}
	return o.readCore(current, view.state(), func(tx *state.Tx) { visit([]oncall.Source{{Tx: tx}}) })
}

func (o oncallService) readAll(ctx context.Context, current *session, visit func([]oncall.Source)) error {
	var held []bool
	if holder := current.holder.Load(); holder != nil {
		for p := range holder.Partitions() {
			if held = append(held, holder.Acquire(p)); held[p] {
				defer holder.Release(p)
			}
		}
	}
	if err := current.writer.folder.catchUp(ctx); err != nil {
		return err
	}
	if !slices.Contains(held, false) {
		return o.readCore(current, current.core, func(tx *state.Tx) { visit([]oncall.Source{{Tx: tx}}) })
	}
	isHeld := func(stream string) bool { return held[client.PartitionOf(stream, int32(len(held)))] }
	return current.mirror.Read(ctx, held, func(mirrored *state.Tx) error {
		return o.readCore(current, current.core, func(tx *state.Tx) {
			visit([]oncall.Source{{Tx: tx, Has: isHeld}, {Tx: mirrored, Has: func(stream string) bool { return !isHeld(stream) }}})
		})
	})
}

func (o oncallService) readCore(current *session, core *Core, visit func(*state.Tx)) error {
	o.service.mu.RLock()
	defer o.service.mu.RUnlock()
	if o.service.session != current { // Its database is closed.
		return ErrNotReady
	}
	tx := core.database.Begin()
	defer tx.Discard()
	visit(tx)
	return tx.Err()
}

func (o oncallService) Complete(ctx context.Context, items []oncall.Item) {
	o.service.mu.RLock()
	current := o.service.session
	for i := 0; current != nil && i < len(items); i++ {
		if isParked, _ := current.core.isParked(items[i].Stream); isParked { // The list itself has met any failure of the database.
			items[i].WaitsFor = "the parked events of its stream"
		}
	}
	o.service.mu.RUnlock()
	if current != nil && current.ready.Load() {
		current.shared.inquiry.Complete(ctx, items)
	}
}

func (o oncallService) Decide(ctx context.Context, step *oncall.Step) (wrote bool, err error) {
	current, err := o.service.awaitSession(ctx)
	if err != nil {
		return false, err
	}
	in := newInput(current.definition.StoredName(), operatorInput, step.Stream(), rand.Text())
	in.Correlation, in.Data = step.Correlation(), named{operatorInput, step}
	result, err := current.writer.submit(ctx, step.Stream(), in)
	return result.Wrote || result.Duplicate, err
}

func (l *sharedLog) newInquiry(workers []*calls.Worker) *oncall.Inquiry {
	return &oncall.Inquiry{Workers: workers, IsPersonal: l.definition.keys != nil, Now: l.now, Write: func(key string, value []byte) bool {
		if l.denied.Load() {
			return false
		}
		record := &client.Record{Topic: l.definition.checkpointTopic(), Key: []byte(key), Value: value}
		l.producer.ProduceAsync(l.ctx, record, func(*client.Record, error) {}) // Without an answer, the list has the values of the notes.
		return true
	}}
}

// mirrorRecord folds a record of the entity's topic into the rows of an oncall.Mirror. It runs none of the entity's code.
func (c *Core) mirrorRecord(tx *state.Tx, r *client.Record) {
	if _, isRemoved := c.definition.removalOf(r); r.Marker || !isRemoved && !outbox.IsRecord(r) {
		return
	}
	if e, _ := c.decode(r); c.definition.endsStream(&e) { // Neither kind of record can fail to decode.
		outbox.EraseLate(tx, e.Stream)
		outbox.Erase(tx, e.Stream)
	} else if !isRemoval(&e) {
		changes, _ := outbox.Decode(e.Value) // The stream's holder has parked a record that cannot be decoded.
		outbox.Apply(tx, &e, oncall.Strip(changes))
	}
}

// retryAsked passes an operator's retries to the workers, whichever instance has recorded them.
func (g *groupMember) retryAsked(records []client.Record) {
	for i := range records {
		if action := outbox.ActionOf(&records[i]); action != nil && action.Op == outbox.Retry {
			for _, w := range g.workers {
				w.Retry(string(records[i].Key), action.Key)
			}
		}
	}
}
