package provider

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// Topic has the registrations. A log has one provider, because two would charge a customer twice:
// each knows only its own idempotency keys.
const Topic = "payment-provider"

const stream = "provider"

// A Registration says where a log's provider runs.
type Registration struct {
	ID      string `json:"id"` // identity of its ledger
	Host    string `json:"host"`
	Address string `json:"address"`
}

// Registered returns the newest registration, or the zero value, and the version of its stream. It
// reads over Kafka's protocol, so that a payment instance needs only the brokers' addresses.
func Registered(ctx context.Context, log *client.Client) (last Registration, version client.Expected, err error) {
	end, err := log.EndOffsets(ctx, Topic)
	if client.IsUnknownTopic(err) {
		return last, client.ExpectNone, nil
	}
	if err != nil {
		return last, client.ExpectNone, err
	}
	var newest []byte
	var newestAt, count int64
	err = log.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		if string(r.Key) != stream {
			return nil
		}
		if marker, isMarker := r.Truncation(); r.Erased() || isMarker && marker.Before > newestAt {
			newest = nil
		} else if !isMarker {
			newest, newestAt = slices.Clone(r.Value), count
		}
		count++
		return nil
	}})
	if err == nil && newest != nil {
		if err = json.Unmarshal(newest, &last); err != nil {
			err = fmt.Errorf("decode registration of the payment provider: %w", err)
		}
	}
	return last, client.Expected(count - 1), err
}

// Register appends a registration if the stream still has the given version.
func Register(ctx context.Context, log *client.Client, own Registration, version client.Expected) error {
	data, err := json.Marshal(own)
	if err != nil {
		return fmt.Errorf("encode registration: %w", err)
	}
	_, err = log.Stream(Topic, stream).Append(ctx, version, client.Event{
		ID: uuid.NewString(), Type: "provider.registered", Source: event.Source(event.PSP), Time: time.Now(), Data: data,
	})
	return err
}
