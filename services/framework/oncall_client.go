package framework

import (
	"context"

	"github.com/stela-db/stela/services/framework/internal/oncall"
	"github.com/stela-db/stela/services/web"
)

type (
	// A PendingKind is "calls" or "timers".
	PendingKind = oncall.Kind
	// A PendingItem is a pending call or timer in the operations API.
	PendingItem = oncall.Item
	// A PendingFilter selects calls or timers by Name, Stream, Key and State. A Limit of 0 means all.
	PendingFilter = oncall.Filter
	// A PendingAction is "retry" or "give-up" for calls, and "cancel" or "move" for timers.
	PendingAction = oncall.Verb
	// A PendingRequest has the filter of an action, its Reason, and for a move the time To or the duration By.
	// With Preview it changes nothing.
	PendingRequest = oncall.Request
	// A PendingResult counts the items that an action has changed.
	PendingResult = oncall.Result
)

// Pending visits the calls or timers of the whole service, page by page. If the filter's limit ends the list, next is
// the After with which it continues.
func (c *Client) Pending(ctx context.Context, kind PendingKind, filter PendingFilter, visit func([]PendingItem) error) (next string, err error) {
	return c.oncall().List(ctx, kind, filter, visit)
}

// ChangePending applies an action to calls or timers, and records it in their streams. It visits the items page by page, as they
// were before.
func (c *Client) ChangePending(ctx context.Context, action PendingAction, request PendingRequest, visit func([]PendingItem) error) (PendingResult, error) {
	return c.oncall().Act(ctx, action, request, visit)
}

func (c *Client) oncall() oncall.Client {
	return oncall.Client{Do: func(ctx context.Context, call web.Call) error {
		_, err := c.web.Do(ctx, call)
		return err
	}}
}
