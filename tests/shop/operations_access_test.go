package shop_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/web"
)

// Describe on the cluster shows where rejected and parked records are. What they contain needs Read
// on their topic.
func TestOperationsHideRecordContents(t *testing.T) {
	s := startSecuredShop(t)
	for _, user := range []string{"monitor", "reader"} {
		s.addUser(user)
		s.allow(acl("describe").Allow("User:" + user).AllowHosts())
	}
	s.allow(acl("read order-commands order-events").Allow("User:reader").AllowHosts())
	for topic, kind := range map[string]string{event.OrderCommands: event.OrderSubmitted{}.EventType(), event.OrderEvents: event.OrderPlaced{}.EventType()} {
		record := &kgo.Record{Topic: topic, Key: []byte("Elm Street"), Value: []byte(`{"orderId":"Elm Street","lines":"Elm Street"}`)}
		for name, value := range map[string]string{"ce_specversion": "1.0", "ce_id": "1", "ce_type": kind, "ce_source": event.Source(event.Order)} {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
		}
		if topic == event.OrderCommands {
			record.Key = []byte("1")
		}
		if err := s.kafka.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	address, err := shop.AddressOf(s.base, event.Order)
	if err != nil {
		t.Fatal(err)
	}
	get := func(user, path string) string {
		c := web.NewClient(address, nil, s.as(user))
		defer c.Close()
		response, err := c.Do(t.Context(), web.Call{Path: path})
		if err != nil {
			t.Fatal(err)
		}
		return string(response.Body)
	}
	for _, path := range []string{"/ops/aside", "/ops/parked"} {
		s.until(path, func() error {
			if body := get("reader", path); !strings.Contains(body, "Elm Street") {
				return errors.New(body)
			}
			return nil
		})
		if body := get("monitor", path); strings.Contains(body, "Elm Street") || !strings.Contains(body, `"offset":0`) || !strings.Contains(body, "needs Read") {
			t.Errorf("%s without Read: %s", path, body)
		}
	}
}
