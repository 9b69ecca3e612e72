// Package notification mails a confirmation for each order that has shipped.
//
// Its workers take order-events through a queue, which keeps the attempts and the dead letters, so
// the service has no state. The mail server drops the repeats of a mail by their key.
//
// This package is part of Stela's implementation, and its API may change in any release.
package notification

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

// The names of the queue and of the topic with its dead letters.
const (
	Queue       = "notification"
	DeadLetters = "dlq.notification"
)

// maxAge is the age up to which the service's first start confirms orders that had shipped before.
const maxAge = 10 * time.Minute

// work sends confirmations until ctx ends.
func (s *Service) work(ctx context.Context) error {
	queue := s.config.Client.Queue(Queue)
	_, err := queue.Declare(ctx, client.QueueConfig{
		Topics:      []string{event.OrderEvents},
		From:        s.started.Add(-maxAge).Format(time.RFC3339), // Old orders get no mail.
		DeadLetters: DeadLetters,
		Configs: map[string]string{
			"share.retry.backoff.ms":     "1000", // 1 s, 2 s, 4 s, ...
			"share.delivery.count.limit": "10",
			// A copy would outlive the erasure of its order.
			"errors.deadletterqueue.copy.record.enable": "false",
		},
	})
	if err != nil {
		return err
	}
	// This only saves work, so it may fail, as it does until all nodes are upgraded.
	_, _ = queue.Declare(ctx, client.QueueConfig{Configs: map[string]string{"share.event.types": event.OrderShipped{}.EventType()}})
	s.setWaiting("")
	defer func() { s.started = time.Now() }() // The queue may have been deleted.
	return queue.Work(ctx, client.WorkerConfig{Topic: event.OrderEvents}, s.confirm)
}

// confirm handles one event. After an error, the queue delivers the event again.
func (s *Service) confirm(ctx context.Context, m *client.Message) error {
	e, err := decode(m)
	if err != nil {
		return client.Reject(err)
	}
	order, shipped := e.(event.OrderShipped)
	if !shipped {
		return nil
	}
	err = s.send(ctx, api.Mail{Key: order.OrderID, To: order.CustomerID, Subject: "Order " + order.OrderID + " is on its way"})
	if problem, ok := errors.AsType[*web.Problem](err); ok && problem.Status == http.StatusUnprocessableEntity {
		return client.Reject(err) // Another attempt would bounce too.
	}
	s.failing.Store(err != nil)
	return err
}

// decode returns a message's event. It is nil if the event is erased, is of another type, or was
// not written by the order service.
func decode(m *client.Message) (event.Event, error) {
	if kind, _ := m.LastHeader(event.HeaderType); m.Erased() || string(kind) != (event.OrderShipped{}).EventType() {
		return nil, nil
	}
	stored := event.StoredEvent{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset}
	err := stored.Decode(m.LastHeader, m.Value)
	return stored.Data, err
}
