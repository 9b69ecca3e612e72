package shop_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
)

// logWithOrdinaryTopic starts a log in which order-events is an ordinary topic.
func logWithOrdinaryTopic(t *testing.T, configs map[string]string) *client.Client {
	t.Helper()
	config := startLog(t)
	config.ClientID = "shop-order"
	log, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	if err := log.CreateTopics(t.Context(), client.Topic{Name: event.OrderEvents, Partitions: 1, Configs: configs}); err != nil {
		t.Fatal(err)
	}
	return log
}

func TestServicesConvertTheirTopics(t *testing.T) {
	log := logWithOrdinaryTopic(t, nil)
	if _, ordinary := errors.AsType[*client.NotEventStoreError](log.CreateTopics(t.Context(), shop.Topics()...)); !ordinary {
		t.Error("creating the topic converted it")
	}
	if err := framework.EnsureTopics(t.Context(), log, shop.Topics(), slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	if err := log.CreateTopics(t.Context(), shop.Topics()...); err != nil {
		t.Errorf("after the conversion: %v", err)
	}
}

func TestServicesReportWhyATopicCannotBeConverted(t *testing.T) {
	log := logWithOrdinaryTopic(t, map[string]string{"cleanup.policy": "compact"})
	err := framework.EnsureTopics(t.Context(), log, shop.Topics(), slog.New(slog.DiscardHandler))
	if _, ordinary := errors.AsType[*client.NotEventStoreError](err); !ordinary || !strings.Contains(err.Error(), "it is compacted") {
		t.Errorf("got %v", err)
	}
}
