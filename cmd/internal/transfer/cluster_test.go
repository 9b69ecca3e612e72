package transfer

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestReadExplainsOnlyAWaitForTheCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const long = 2 * command.ResponseTimeout
		ctx, nodes := t.Context(), testcluster.NewVirtual(t, 1)
		library, err := client.New(nodes.ClientConfig())
		if err != nil {
			t.Fatal(err)
		}
		defer library.Close()
		kafka, err := kgo.NewClient(kgo.SeedBrokers(nodes.Kafka(1)), kgo.Dialer(nodes.ClientConfig().Dial), kgo.TransactionalID("x"), kgo.TransactionTimeout(10*long))
		if err != nil {
			t.Fatal(err)
		}
		defer kafka.Close()
		produce := func() error {
			return errors.Join(kafka.BeginTransaction(), kafka.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
		}
		commit := func() error { return kafka.EndTransaction(ctx, kgo.TryCommit) }
		notes, done := make(chan string, 10), make(chan error, 1)
		expectNotes := func(when string, want int, steps ...error) {
			t.Helper()
			if err := errors.Join(steps...); err != nil || len(notes) != want {
				t.Fatalf("%s: got %d notes, want %d: %v", when, len(notes), want, err)
			}
		}
		c := &Cluster{Library: library, Note: func(format string, args ...any) { notes <- fmt.Sprintf(format, args...) }}
		expectNotes("at first", 0, library.CreateTopics(ctx, client.Topic{Name: "t", Partitions: 1}), produce(), commit(), produce())
		go func() { // The second record follows a commit marker, and its transaction is open.
			done <- c.read(ctx, "t", client.Offsets{"t": {3}}, func(*recordline.Record) error { return sleep.For(ctx, long) })
		}()
		expectNotes("during a slow visit", 0, sleep.For(ctx, long))
		expectNotes("without a next record", 1, sleep.For(ctx, long))
		if note := <-notes; !strings.Contains(note, "still waiting for the next record of partition 0 of t") {
			t.Errorf("the note is %q", note)
		}
		expectNotes("after the end", 0, commit(), <-done, sleep.For(ctx, long))
	})
}
