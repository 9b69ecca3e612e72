package mail

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
)

const (
	typeSent   = "mail.sent"
	logTimeout = 4 * time.Second
)

// An outbox has the sent mails, each as a stream with one event. It is in the log so that all
// servers share it: an instance in another process may repeat a mail at its own server.
type outbox struct {
	log     *client.Client
	created atomic.Bool // The first request creates the topic, so the server starts without any ACL.
}

func (o *outbox) create(ctx context.Context) error {
	if o.created.Load() {
		return nil
	}
	err := o.log.CreateTopics(ctx, client.EventStoreTopic(event.OrderMails, 1))
	o.created.Store(err == nil)
	return err
}

// add notes a mail, unless its key has one.
func (o *outbox) add(ctx context.Context, m api.Mail) error {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	if err := o.create(ctx); err != nil {
		return err
	}
	_, err := o.log.Stream(event.OrderMails, m.Key).Append(ctx, client.ExpectNone, client.Event{
		ID: m.Key, Type: typeSent, Source: event.Source(event.Mail), Subject: m.Subject, Time: time.Now(),
	})
	if _, sent := errors.AsType[*client.ConflictError](err); sent {
		return nil
	}
	if client.IsUnknownTopic(err) {
		o.created.Store(false)
	}
	return err
}

// has reports whether a key has a mail.
func (o *outbox) has(ctx context.Context, key string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	_, _, err := o.log.Stream(event.OrderMails, key).Read(ctx, client.ReadRequest{Limit: 1})
	if errors.Is(err, client.ErrStreamNotFound) || client.IsUnknownTopic(err) {
		return false, nil
	}
	return err == nil, err
}

// newest returns up to limit mails, the newest first.
func (o *outbox) newest(ctx context.Context, limit int) ([]api.SentMail, error) {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	if err := o.create(ctx); err != nil {
		return nil, err
	}
	page, _, err := o.log.ReadEvents(ctx, event.OrderMails, client.EventsRequest{Backward: true, Limit: limit})
	if err != nil && !client.IsUnknownTopic(err) {
		return nil, err
	}
	mails := []api.SentMail{}
	for i := range page.Events {
		if e := &page.Events[i]; e.Type == typeSent && !e.Erased() {
			mails = append(mails, api.SentMail{Key: e.ID, Subject: e.Subject, Time: e.Time})
		}
	}
	return mails, nil
}
