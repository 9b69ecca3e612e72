package framework_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/tests/testcluster"
)

// recreate replaces a topic by one that has a record for each key.
func recreate(t *testing.T, log *client.Client, topic client.Topic, keys ...string) {
	t.Helper()
	kafka, err := kgo.NewClient(kgo.SeedBrokers(log.Brokers()...), kgo.DefaultProduceTopic(topic.Name))
	succeed(t, err)
	defer kafka.Close()
	_, err = kadm.NewClient(kafka).DeleteTopics(t.Context(), topic.Name)
	succeed(t, errors.Join(err, log.CreateTopics(t.Context(), topic)))
	for _, key := range keys {
		succeed(t, kafka.ProduceSync(t.Context(), kgo.KeyStringRecord(key, "{}")).FirstErr())
	}
}

func TestRecreatedTopics(t *testing.T) {
	log, c, transfers := connect(t, startLog(t)), bills(), client.Topic{Name: "transfers", Partitions: 1}
	config := framework.Config{Client: log, Topics: c.Topics(), Address: "127.0.0.1:0", State: state.Config{FS: vfs.NewMem(), Dir: "state"}}
	// The new topic is first longer than the checkpoint, and then shorter.
	for _, keys := range [][]string{{"a"}, {"b", "c"}, {"d"}} {
		recreate(t, log, transfers, keys...)
		service, stop := runDefinition(t, c.Definition(), config)
		for _, key := range keys {
			awaitComponentState(t, service, c, key, bill{Paid: true})
		}
		testcluster.Eventually(t, "the checkpoint is at the end", func(ctx context.Context) error {
			if service.Status(ctx).LagEvents != 0 {
				return errors.New("it lags")
			}
			return nil
		})
		stop()
	}

	service, stop := runDefinition(t, c.Definition(), config)
	for _, key := range []string{"while", "running"} {
		recreate(t, log, transfers, key)
		awaitComponentState(t, service, c, key, bill{Paid: true})
	}
	stop()

	recreate(t, log, c.Topics()[0], "a", "b", "c", "d", "while", "running")
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := framework.New(c.Definition(), config).Run(ctx); err == nil || !strings.Contains(err.Error(), "created again") {
		t.Errorf("with a state of the deleted topic: %v", err)
	}

	recreate(t, log, c.Topics()[0], "stray")
	config.State.FS = vfs.NewMem()
	if err := framework.New(c.Definition(), config).Run(ctx); err == nil || !strings.Contains(err.Error(), "stela topic restore") {
		t.Errorf("with only the checkpoints of the deleted topic: %v", err)
	}
}

func TestRecreatedTopicLacksCommands(t *testing.T) {
	log, c := connect(t, startLog(t)), bills()
	config := framework.Config{Client: log, Topics: c.Topics(), Address: "127.0.0.1:0", State: state.Config{FS: vfs.NewMem(), Dir: "state"}}
	recreate(t, log, client.Topic{Name: "transfers", Partitions: 1}, "a")
	service, stop := runDefinition(t, c.Definition(), config)
	awaitComponentState(t, service, c, "a", bill{Paid: true})
	stop()

	// Like the event of a command, this one moves no checkpoint.
	own := c.Topics()[0]
	events, _, err := log.Stream(own.Name, "a").Read(t.Context(), client.ReadRequest{})
	succeed(t, err)
	paid := client.Event{ID: "b", Type: events[0].Type, Source: events[0].Source, Time: events[0].Time, Data: events[0].Data}
	_, err = log.Stream(own.Name, "b").Append(t.Context(), client.ExpectNone, paid)
	succeed(t, err)
	service, stop = runDefinition(t, c.Definition(), config)
	awaitComponentState(t, service, c, "b", bill{Paid: true})
	testcluster.Eventually(t, "the log has the length", func(ctx context.Context) error {
		end, err := log.EndOffsets(ctx, c.Definition().Name+"-checkpoints")
		missing := errors.New("it does not")
		failure := log.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error {
			if strings.Contains(string(r.Value), `"events":2`) {
				missing = nil
			}
			return nil
		}})
		return errors.Join(err, failure, missing)
	})
	stop()

	recreate(t, log, own, "a")
	config.State.FS = vfs.NewMem()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := framework.New(c.Definition(), config).Run(ctx); err == nil || !strings.Contains(err.Error(), "at least 2 events, and now has 1") {
		t.Errorf("got %v, want a refusal", err)
	}
}
