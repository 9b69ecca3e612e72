// Package notification owns order-notifications: it mails a confirmation for each order that has shipped.
//
// The order's id is the mail's key, by which the mail server drops a repeat. A mail that fails is sent again until it
// succeeds or an operator gives it up.
//
// This package is part of Stela's implementation, and its API may change in any release.
package notification

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

// Topic has the service's events. The ACLs of the services' user cover order-* but not notification-*.
const Topic = "order-notifications"

const (
	checkpointTopic = "order-notification-checkpoints"
	// With as many partitions as order-events, an instance reads only the orders that it confirms.
	partitions = 6
)

// A confirmation is the row of one order.
type confirmation struct {
	Ended bool `json:"ended,omitempty"`
}

// A request leaves out the recipient, because a copy would outlive the erasure of the order.
type request struct {
	Order string `json:"order"`
}

type (
	sent      struct{}
	abandoned struct {
		Reason string `json:"reason"`
	}
)

// Definition returns the service. It reads recipients through log, and sends to the mail server through mail. Both may
// be nil in a definition that does not run.
func Definition(log *client.Client, mail *web.Client) framework.Definition {
	c := framework.NewEntity[confirmation](event.Notification)
	c.SetTopic(Topic, partitions)
	c.Divide()
	c.Trust(event.OrderEvents, event.Order, event.Types()...)

	framework.Event(c, "confirmation.sent", func(s *confirmation, _ sent) { s.Ended = true })
	framework.Event(c, "confirmation.abandoned", func(s *confirmation, _ abandoned) { s.Ended = true })

	mails := framework.NewCall(c, "mail", sender{log, mail}.send, record)
	framework.OnFailure(c, mails, func(d *framework.Decider, _ confirmation, _ request, f framework.Failure) error {
		return d.Append(abandoned{Reason: string(f.Cause)})
	})
	confirm := func(d *framework.Decider, s confirmation, _ event.OrderShipped) error {
		if !s.Ended && len(mails.Pending(d)) == 0 {
			mails.Start(d, request{Order: d.Stream()})
		}
		return nil
	}
	framework.On(c, event.OrderEvents, "order.shipped", nil, confirm)
	// No order may miss its mail, and the mail server drops those that it has already sent.
	c.StartAt(event.OrderEvents, "order.shipped", time.Time{})

	definition := c.Definition()
	definition.CheckpointTopic = checkpointTopic
	return definition
}

// Topics returns the topic to create.
func Topics() []client.Topic { return []client.Topic{client.EventStoreTopic(Topic, partitions)} }

func record(d *framework.Decider, _ confirmation, _ request, isSent bool) error {
	if !isSent {
		return d.Append(abandoned{Reason: "order_erased"})
	}
	return d.Append(sent{})
}

type sender struct {
	log  *client.Client
	mail *web.Client
}

// send returns false if the order has been erased, and so has no recipient.
func (s sender) send(ctx context.Context, _ string, r request) (bool, error) {
	recipient, err := s.recipientOf(ctx, r.Order)
	if err != nil || recipient == "" {
		return false, err
	}
	mail := api.Mail{Key: r.Order, To: recipient, Subject: "Order " + r.Order + " is on its way"}
	_, err = s.mail.Do(ctx, web.Call{Method: http.MethodPost, Path: "/v1/mails", Body: mail})
	return err == nil, err
}

func (s sender) recipientOf(ctx context.Context, order string) (string, error) {
	events, err := s.log.Stream(event.OrderEvents, order).All(ctx)
	if errors.Is(err, client.ErrStreamNotFound) {
		return "", nil
	}
	for i := range events {
		var shipped event.OrderShipped
		if e := &events[i]; e.Type == shipped.EventType() && e.Source == event.Source(event.Order) && !e.Erased() {
			err := json.Unmarshal(e.Data, &shipped)
			return shipped.CustomerID, err
		}
	}
	return "", err
}
