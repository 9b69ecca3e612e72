package transaction

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// This file aborts transactions that take too long, and forgets transactional ids that nobody uses any more.

// abortInterval is the time between attempts to abort a transaction.
const abortInterval = 10 * time.Second

// scheduleTick starts the timer if there is anything to look at. The caller holds mu.
func (c *Coordinator) scheduleTick() {
	if c.timer == nil && len(c.states) > 0 {
		c.timer = time.AfterFunc(tickInterval, c.tick)
	}
	if len(c.states) > maxIDs && !c.trimming {
		c.trimming = true
		ctx := c.leadership
		c.running.Go(func() { // ends with the leadership at the latest
			c.forget(ctx, c.idlest(maxIDs/100))
			c.mu.Lock()
			defer c.mu.Unlock()
			c.trimming = false
		})
	}
}

// tick aborts transactions that take too long and forgets ids that nobody uses any more.
func (c *Coordinator) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leadership == nil {
		return
	}
	c.timer = nil
	c.scheduleTick()
	now, ctx := time.Now(), c.leadership
	passed, known := c.config.Passed()
	for id, s := range c.states {
		if s.Phase != Ongoing {
			delete(c.ongoing, id)
			continue
		}
		seen, ok := c.ongoing[id]
		if !ok || seen.number != s.Number {
			seen = ongoing{number: s.Number, since: now}
		}
		// A majority's clocks decide, because leaders may change more often than transactions time out. A leader that has seen the
		// transaction for its whole timeout needs no clock.
		if timedOut := known && passed.Sub(time.UnixMilli(s.Started)) >= s.Timeout || now.Sub(seen.since) >= s.Timeout; timedOut && !now.Before(seen.retryAt) {
			seen.retryAt = now.Add(abortInterval)
			c.startUpdate(ctx, id, timeOut(s.Number, c.config.Now().UnixMilli()), "transaction timed out and is aborted")
		}
		c.ongoing[id] = seen
	}
	if now.Before(c.nextExpiry) {
		return
	}
	c.nextExpiry = now.Add(expiryInterval)
	if !known || c.config.KeepsIDs != nil && c.config.KeepsIDs() {
		return
	}
	before := passed.Add(-c.config.Expiry).UnixMilli()
	c.running.Go(func() { // ends with the leadership at the latest
		c.forget(ctx, c.idle(func(s *State) bool { return s.Updated < before }))
	})
}

func (c *Coordinator) startUpdate(ctx context.Context, id string, decide change, message string) {
	c.running.Go(func() { // ends with the leadership at the latest
		s, err := c.update(ctx, id, decide)
		if err != nil {
			c.config.Logger.Debug("cannot update a transactional id", "id", id, "error", err)
			return
		}
		c.config.Logger.Info(message, "id", id, "producer", s.Producer.ID, "timeout", s.Timeout)
	})
}

// An idleID is a transactional id without a transaction, as it was.
type idleID struct {
	id string
	*State
}

// idle returns the ids without a transaction for which chosen returns true.
func (c *Coordinator) idle(chosen func(*State) bool) []idleID {
	c.mu.Lock()
	defer c.mu.Unlock()
	var found []idleID
	for id, s := range c.states {
		if s.Phase != Ongoing && !s.Phase.isEnding() && chosen(s) {
			found = append(found, idleID{id, s})
		}
	}
	return found
}

// idlest returns the ids that were used least recently.
func (c *Coordinator) idlest(count int) []idleID {
	all := c.idle(func(*State) bool { return true })
	slices.SortFunc(all, func(a, b idleID) int { return cmp.Compare(a.Updated, b.Updated) })
	return all[:min(count, len(all))]
}

// forget removes ids that have not changed, one after the other. What it cannot remove is left to the next time.
func (c *Coordinator) forget(ctx context.Context, ids []idleID) {
	for _, i := range ids {
		if _, err := c.replace(ctx, i.id, i.State, nil); err != nil {
			return
		}
	}
}
