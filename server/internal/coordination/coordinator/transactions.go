package coordinator

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// A verifyingCommit is a commit of a transaction that may end before the commit is decided.
type verifyingCommit struct {
	group    string
	producer int64
	ended    uint64 // the newest transaction of the producer that has ended in the group meanwhile
}

// CommitInTransaction handles a commit that belongs to a transaction. verify returns the transaction's number if the group belongs to it. The
// response is that of OffsetCommit.
func (c *Coordinator) CommitInTransaction(ctx context.Context, r *group.TransactionalCommit, verify func(context.Context) (uint64, error)) (group.Response, error) {
	commit := &verifyingCommit{group: r.Group, producer: r.ProducerID}
	c.mu.Lock()
	began := c.leadership
	if began != nil {
		began.verifying[commit] = struct{}{}
	}
	c.mu.Unlock()
	if began == nil {
		return nil, apierr.ErrNotCoordinator
	}
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(began.verifying, commit)
	}()
	number, err := verify(ctx)
	if err != nil {
		return nil, err
	}
	return c.commitOffsets(&r.OffsetCommit, func(known *group.OffsetCommit) (group.Response, error) {
		request := &group.TransactionalCommit{OffsetCommit: *known, ProducerID: r.ProducerID, Transaction: number}
		return c.submitIf(ctx, request, func(current *leadership) error {
			switch {
			case current != began: // another node may have ended it
				return apierr.ErrNotCoordinator
			case commit.ended >= number:
				return fmt.Errorf("the transaction has ended: %w", apierr.ErrTransactionAbortable)
			}
			return nil
		})
	})
}

// endTransaction notes that a transaction has ended in a group, for those that are still verifying. It is called with the coordinator's mu held.
func (l *leadership) endTransaction(r *group.EndTransaction) error {
	for commit := range l.verifying {
		if commit.group == r.Group && commit.producer == r.ProducerID {
			commit.ended = max(commit.ended, r.Transaction)
		}
	}
	return nil
}
