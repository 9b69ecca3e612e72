package transaction

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/apierr"
)

// Errors of these requests tell clients what to do next, see internal/apierr. Whatever failed with ErrNotCoordinator,
// ErrCoordinatorNotAvailable or ErrConcurrentTransactions may be sent again.

// InitProducer gives a transactional id to a producer, and returns the id and epoch to use. A producer that has used it before names
// itself, any other is NoProducer. An ongoing transaction is aborted first.
func (c *Coordinator) InitProducer(ctx context.Context, id string, producer Producer, timeout time.Duration) (Producer, error) {
	if timeout <= 0 || timeout > c.config.MaxTimeout {
		return NoProducer, fmt.Errorf("%s, at most %s (transaction.max.timeout.ms): %w", timeout, c.config.MaxTimeout, apierr.ErrInvalidTransactionTimeout)
	}
	newID := func() (int64, error) { return c.config.NewProducerID(ctx) }
	for {
		s, err := c.update(ctx, id, initProducer(producer, timeout, c.now(), newID))
		if err != nil {
			return NoProducer, err
		}
		if !s.Phase.isEnding() {
			return s.Producer, nil
		}
	}
}

// Add adds partitions and groups to the producer's transaction, which begins with the first, and returns its number.
func (c *Coordinator) Add(ctx context.Context, id string, producer Producer, members Members) (uint64, error) {
	return number(c.update(ctx, id, add(producer, members, c.now())))
}

// Verify returns the number of the producer's transaction if partitions and groups were added to it.
func (c *Coordinator) Verify(ctx context.Context, id string, producer Producer, members Members) (uint64, error) {
	return number(c.update(ctx, id, verify(producer, members)))
}

func number(s *State, err error) (uint64, error) {
	if err != nil {
		return 0, err
	}
	return s.Number, nil
}

// End commits or aborts the producer's transaction. It returns when that is decided, and which producer continues: with renew it gets
// another epoch.
func (c *Coordinator) End(ctx context.Context, id string, producer Producer, commit, renew bool) (Producer, error) {
	newID := func() (int64, error) { return c.config.NewProducerID(ctx) }
	s, err := c.update(ctx, id, end(producer, commit, renew, c.now(), newID))
	if err != nil {
		return NoProducer, err
	}
	return s.Producer, nil
}

// Describe returns what is known of a transactional id.
func (c *Coordinator) Describe(ctx context.Context, id string) (*State, error) {
	s, err := c.update(ctx, id, func(*State) (*State, error) { return nil, nil })
	if err == nil && s == nil {
		return nil, apierr.ErrTransactionalIDNotFound
	}
	return s, err
}

// A Listed is one transactional id of a list.
type Listed struct {
	ID string
	*State
}

// List returns all transactional ids of the shard, sorted.
func (c *Coordinator) List() ([]Listed, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leadership == nil {
		return nil, apierr.ErrNotCoordinator
	}
	all := make([]Listed, 0, len(c.states))
	for id, s := range c.states {
		all = append(all, Listed{id, s})
	}
	slices.SortFunc(all, func(a, b Listed) int { return strings.Compare(a.ID, b.ID) })
	return all, nil
}

func (c *Coordinator) now() int64 { return c.config.Now().UnixMilli() }
