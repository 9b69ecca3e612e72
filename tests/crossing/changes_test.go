package crossing

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/stela-db/stela/tests/testtier"
)

// onlyOrdinary runs a command that the event store must refuse.
func (s *story) onlyOrdinary(command string, args ...string) {
	s.run(append([]string{"topic", command, "ordinary"}, args...)...)
	if _, err := s.stela(append([]string{"topic", command, "events"}, args...)...); !regexp.MustCompile(`event.?store`).MatchString(fmt.Sprint(err)) {
		s.t.Fatalf("%s %s: got %v, want the event store's refusal", command, args, err)
	}
}

func (s *story) awaitRecords(want string) {
	s.cluster.Eventually("the removal", func(context.Context) error {
		text, err := s.contents("ordinary")
		if got := digitsIn(text); got != want {
			return errors.Join(fmt.Errorf("got the records %q, want %q", got, want), err)
		}
		return err
	})
}

func (s *story) expire() {
	s.onlyOrdinary("alter", "-c", "retention.ms=1")
	s.awaitRecords("")
	s.run("topic", "alter", "ordinary", "-c", "retention.ms=-1")
}

func (s *story) compact() {
	s.onlyOrdinary("alter", "-c", "cleanup.policy=compact", "-c", "segment.ms=1", "-c", "max.compaction.lag.ms=1")
	s.awaitRecords("56")
	s.run("topic", "alter", "ordinary", "-c", "cleanup.policy=delete")
}

func (s *story) trim() { s.onlyOrdinary("trim", "--before", "end", "--yes") }

func (s *story) erase() {
	ctx, cancel := context.WithTimeout(s.t.Context(), testcluster.Timeout)
	defer cancel()
	c := s.client()
	for _, key := range []string{versionedKey, "a"} {
		_, err := c.Stream("events", key).Erase(ctx, client.ExpectAny, client.End)
		s.check(err)
	}
	s.check(c.Stream("events", "a").AwaitErasure(ctx, nil))
	if _, err := c.Stream("ordinary", "a").Erase(ctx, client.ExpectAny, client.End); !mentions(err, "event store") {
		s.t.Fatalf("got %v, want the ordinary topic's refusal", err)
	}
}

func (s *story) recreate() {
	s.run("topic", "delete", "ordinary", "events")
	s.createTopics()
}

func (s *story) addPartition() { s.onlyOrdinary("alter", "--partitions", "2") }

func (s *story) convert() {
	args := []string{"topic", "alter", "ordinary", "-c", "eventstore.enable=true"}
	if _, err := s.stela(args...); !mentions(err, "transaction") {
		s.t.Fatalf("got %v, want a refusal while a transaction is open", err)
	}
	s.check(s.commit())
	s.run(args...)
}

func (s *story) tier() {
	admin := kadm.NewClient(s.kafka())
	defer admin.Close()
	s.run("topic", "alter", "ordinary", "-c", "remote.storage.enable=true", "-c", "local.retention.ms=0", "-c", "segment.ms=1")
	testtier.Drain(s.t, admin, "events")
	s.check(s.commit()) // Its records stay local until then.
	testtier.Drain(s.t, admin, "ordinary")
}

// gather puts a busy topic between the small batches, and follows them with a large one, after which
// the leader does not wait for more.
func (s *story) gather() {
	testcluster.RequireRoomyDisk(s.t, s.cluster.Dir)
	s.check(s.commit()) // Gathering stops at an open transaction.
	s.run("topic", "create", "busy", "-p", "1")
	c := s.kafka(kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer c.Close()
	large := strconv.Quote(strings.Repeat("x", 64<<10))
	s.check(c.ProduceSync(s.t.Context(), &kgo.Record{Topic: "busy", Value: []byte(large)}).FirstErr())
	for _, value := range []string{"{}", large} {
		s.check(c.ProduceSync(s.t.Context(), s.ordinary.record("c", "other", value), s.events.record("c", "other", value)).FirstErr())
	}
	const small = 2*10 + 4 // Each topic has ten small batches, and the transactions have added four.
	s.cluster.Eventually("gathering", func(ctx context.Context) error {
		text, err := testcluster.Get(ctx, client.Security{}, s.cluster.HTTP(1)+"/metrics")
		_, value, _ := strings.Cut(string(text), "\nstela_gathered_runs_total ")
		var runs int
		if _, missing := fmt.Sscan(value, &runs); runs < small {
			return errors.Join(fmt.Errorf("%d batches are gathered, want %d", runs, small), err, missing)
		}
		return nil
	})
}

func (s *story) loseDisk() (data string) {
	s.cluster.Kill(1)
	s.check(os.RemoveAll(s.cluster.Directory(1)))
	return s.cluster.Directory(1)
}

func (s *story) restore() {
	s.run("restore", "--from", s.path("backups"), "--at", s.backedUp[0].Format(time.RFC3339Nano), "--data", s.loseDisk())
	s.cluster.StartAll()
}

func (s *story) acceptLoss() {
	s.check(os.Rename(s.path("copy"), s.loseDisk()))
	s.run("recover", "--accept-loss", "--data", s.cluster.Directory(1))
	s.cluster.StartAll()
}

// replaceNode moves all data to a second node, which then takes over the addresses that clients know.
func (s *story) replaceNode() {
	c := s.cluster
	start := func(addressesOf int) *process.Process {
		p, _ := testcluster.Run(s.t, process.Config{Path: c.Program, Args: []string{
			"serve", "--node", "2", "--data", c.Directory(2), "--raft", c.Raft(2), "--join", c.Raft(1), "--disk-hang", "1m", "--segment-bytes", "16MiB",
			"--kafka", c.Kafka(addressesOf), "--http", c.HTTP(addressesOf),
		}})
		testcluster.Eventually(s.t, "the second node", func(ctx context.Context) error {
			_, err := testcluster.Get(ctx, client.Security{}, c.HTTP(addressesOf)+"/health/ready")
			return err
		})
		return p
	}
	second := start(2)
	// The cluster refuses until the join is complete, which can be a moment after the node is ready.
	testcluster.Eventually(s.t, "the removal", func(context.Context) error {
		_, err := s.stela("cluster", "remove", "1", "--http", c.HTTP(2), "-b", c.Kafka(2))
		return err
	})
	s.loseDisk()
	testcluster.Stop(s.t, second)
	start(1)
}

func (s *story) upgrade() {
	s.cluster.StopAll()
	s.cluster.Program = testprogram.Path("stela")
	s.cluster.StartAll()
}
