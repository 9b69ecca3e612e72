package httpapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/stela-db/stela/tests/testtier"
)

// coldEvents alternate between the streams "rare", whose events are small, and "bulk", whose events
// fill a block each.
const coldEvents = 40

// A coldStore has three nodes and an event store "es" whose events are cold. Its clients talk to a follower.
type coldStore struct {
	*testcluster.Virtual
	*testtier.Tier

	t        *testing.T
	follower int
	kafka    *kgo.Client
	admin    *kadm.Client
	client   *client.Client
}

func withColdStore(t *testing.T, test func(*coldStore)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		c := &coldStore{t: t, Tier: &testtier.Tier{Dir: t.TempDir()}}
		c.Virtual = testcluster.NewVirtual(t, 3, c.Configure)
		config := c.ClientConfig()
		options, err := config.KafkaOptions()
		c.check(err)
		c.kafka, err = kgo.NewClient(append(options, kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		c.check(err)
		defer c.kafka.Close()
		c.admin = kadm.NewClient(c.kafka)
		_, err = c.admin.CreateTopic(t.Context(), 1, -1, map[string]*string{"eventstore.enable": new("true"), "eventstore.tags": new("true")}, "es")
		c.check(err)
		for i := range coldEvents {
			c.check(c.kafka.ProduceSync(t.Context(), coldRecord("es", i)).FirstErr())
		}
		testtier.Freeze(t, c.admin, "es")
		metadata, err := c.admin.Metadata(t.Context(), "es")
		c.check(err)
		c.follower = int(metadata.Topics["es"].Partitions[0].Leader)%3 + 1
		config.HTTP = []string{c.HTTP(c.follower)}
		c.client, err = client.New(config)
		c.check(err)
		defer c.client.Close()
		test(c)
	})
}

func inOutages(t *testing.T, test func(*coldStore)) {
	for _, fault := range []testtier.Fault{testtier.Hangs, testtier.Fails} {
		t.Run(string(fault), func(t *testing.T) {
			withColdStore(t, func(c *coldStore) {
				c.Set(fault)
				test(c)
			})
		})
	}
}

func coldRecord(topic string, i int) *kgo.Record {
	key, value := "rare", []byte("secret")
	if i%2 == 1 {
		key, value = "bulk", make([]byte, 33<<10)
		_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	}
	r := &kgo.Record{Topic: topic, Key: []byte(key), Value: value}
	for _, h := range [][2]string{{"ce_id", strconv.Itoa(i)}, {"ce_source", "/test"}, {"ce_type", key}, {"ce_tags", key}} {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
	}
	return r
}

func rareEvent(id int) client.Event {
	return client.Event{ID: strconv.Itoa(id), Source: "/test", Type: "rare"}
}

func (c *coldStore) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *coldStore) get(path string, want int) string {
	c.t.Helper()
	status, body := c.GetFrom(c.follower, path)
	if status != want {
		c.t.Errorf("%s: got %d %.300s, want %d", path, status, body, want)
	}
	return body
}

// within checks that work takes less than a number of round trips to the tier, in virtual time.
func (c *coldStore) within(trips int, what string, work func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	began := time.Now()
	if err := work(ctx); err != nil || time.Since(began) >= time.Duration(trips)*testtier.RoundTrip {
		c.t.Errorf("%s took %v: %v", what, time.Since(began), err)
	}
}

// follow checks that a subscription to a stream delivers the versions from first through last.
func (c *coldStore) follow(ctx context.Context, key string, first, last int64) error {
	for e, err := range c.client.Stream("es", key).Subscribe(ctx, client.StreamSubscription{From: first}) {
		if err != nil || e.Version != first {
			return errors.Join(err, fmt.Errorf("got version %d, want %d", e.Version, first))
		}
		if first++; first > last {
			return nil
		}
	}
	return errors.New("the subscription has ended")
}

var coldPaths = []string{
	"/v1/topics/es/streams/rare", "/v1/topics/es/streams/rare?until=2100-01-01T00:00:00Z", "/v1/topics/es/events?tag=rare",
	"/v1/topics/es/events?prefix=rare&direction=backward", "/v1/topics/es/records?text=secret",
	"/v1/topics/es/records?text=secret&direction=backward", "/v1/topics/es/records?key=rare&time=1999-01-01T00:00:00Z", "/v1/story?id=rare",
	"/v1/topics/es/events?tag=rare&direction=backward",
}

func TestColdReadsLeaveRoomForLocalOnes(t *testing.T) {
	inOutages(t, func(c *coldStore) {
		_, err := c.client.Stream("es", "bulk").Append(c.t.Context(), client.ExpectAny, rareEvent(100))
		c.check(err)
		var readers sync.WaitGroup
		for _, path := range slices.Concat(slices.Repeat(coldPaths, 3), slices.Repeat(coldPaths[:1], 70)) {
			readers.Go(func() {
				if status, body := c.GetFrom(c.follower, path); status != http.StatusServiceUnavailable {
					c.t.Errorf("%s: %d %.300s", path, status, body)
				}
			})
		}
		time.Sleep(time.Second)
		for _, path := range []string{"streams", "streams/rare?from=end", "streams/bulk?direction=backward&limit=1", "events?after=40", "events?direction=backward&limit=1", "records?offset=40", "records?direction=backward&limit=1"} {
			c.within(1, path, func(context.Context) error {
				c.get("/v1/topics/es/"+path, http.StatusOK)
				return nil
			})
		}
		readers.Wait()
		c.Set(testtier.None)
		time.Sleep(time.Second)
		for _, path := range coldPaths {
			if got := strings.Count(c.get(path, http.StatusOK), `"offset"`); got != coldEvents/2 {
				c.t.Errorf("%s has %d events after the outage", path, got)
			}
		}
	})
}

func TestColdBlocksLoadInParallel(t *testing.T) {
	withColdStore(t, func(c *coldStore) {
		c.within(4, "a subscription", func(ctx context.Context) error { return c.follow(ctx, "rare", 0, 19) })
	})
	for _, path := range []string{"/v1/topics/es/streams/rare", "/v1/story?id=rare"} {
		withColdStore(t, func(c *coldStore) {
			c.within(4, path, func(context.Context) error {
				c.get(path, http.StatusOK)
				return nil
			})
		})
	}
}

func TestColdMatchesOfTagsLoadInParallel(t *testing.T) {
	withColdStore(t, func(c *coldStore) {
		for i := coldEvents; i < 2*coldEvents; i += 2 {
			records := []*kgo.Record{coldRecord("es", i), coldRecord("es", i+1)}
			for range 20 { // Nearby matches would be read in one scan.
				records = append(records, &kgo.Record{Topic: "es", Key: []byte("filler")})
			}
			c.check(c.kafka.ProduceSync(c.t.Context(), records...).FirstErr())
		}
		testtier.Freeze(c.t, c.admin, "es")
		c.within(3, "the search", func(context.Context) error {
			if got := strings.Count(c.get("/v1/topics/es/events?tag=rare&after=40", http.StatusOK), `"offset"`); got != 20 {
				return fmt.Errorf("got %d events, want 20", got)
			}
			return nil
		})
	})
}

func TestColdSubscribersSurviveOutage(t *testing.T) {
	inOutages(t, func(c *coldStore) {
		ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
		defer cancel()
		results := make(chan error, 9)
		for range cap(results) - 1 {
			go func() { results <- c.follow(ctx, "rare", 0, 20) }()
		}
		go func() { results <- c.followTopic(ctx, coldEvents) }()
		time.Sleep(time.Second)
		_, err := c.client.Stream("es", "rare").Append(ctx, 19, rareEvent(100))
		c.check(err)
		time.Sleep(time.Second)
		c.within(1, "a local subscription", func(ctx context.Context) error { return c.follow(ctx, "rare", 20, 20) })
		time.Sleep(25 * time.Second) // A download gives up before that.
		c.Set(testtier.None)
		for range cap(results) {
			c.check(<-results)
		}
	})
}

// followTopic checks that a subscription delivers the offsets up to last.
func (c *coldStore) followTopic(ctx context.Context, last int64) error {
	next := int64(0)
	for page, err := range c.client.Subscribe(ctx, "es", client.TopicSubscription{}) {
		for _, e := range page.Events {
			if next++; e.Offset != next-1 {
				return fmt.Errorf("got offset %d, want %d", e.Offset, next-1)
			}
		}
		if err != nil || next > last {
			return err
		}
	}
	return errors.New("the subscription has ended")
}

func TestColdSearchEndsInTime(t *testing.T) {
	for _, direction := range []string{"forward", "backward"} {
		withColdStore(t, func(c *coldStore) {
			c.Set(testtier.Slow)
			found, pages := 0, 0
			for after, more := "", true; more; pages++ {
				var page struct {
					Records   []json.RawMessage
					Next      string
					Remaining int
				}
				c.check(json.Unmarshal([]byte(c.get("/v1/topics/es/records?text=secret&direction="+direction+after, http.StatusOK)), &page))
				found, after, more = found+len(page.Records), "&after="+page.Next, page.Remaining > 0
			}
			if found != coldEvents/2 || pages < 2 {
				c.t.Errorf("%s: %d matches in %d pages", direction, found, pages)
			}
		})
	}
}

func TestColdStreamsTakeWrites(t *testing.T) {
	inOutages(t, func(c *coldStore) {
		stream := c.client.Stream("es", "rare")
		for i, s := range []*client.Stream{stream, stream.FailFast(time.Second)} {
			c.within(1, "an append and a conflict", func(ctx context.Context) error {
				_, err := s.Append(ctx, 3, rareEvent(100+i))
				if conflict, ok := errors.AsType[*client.ConflictError](err); !ok || conflict.Actual != int64(19+i) || len(conflict.Unseen) > 0 {
					c.t.Errorf("got %v, want a conflict without events", err)
				}
				_, err = s.Append(ctx, client.Expected(19+i), rareEvent(100+i))
				return err
			})
		}
		c.within(1, "conditions", func(ctx context.Context) error {
			request := client.TopicAppend{Events: []client.TopicEvent{{Key: "rare", Event: rareEvent(200)}}, Expected: map[string]client.Expected{"bulk": 3}}
			_, stale := c.client.Append(ctx, "es", request)
			request.Expected, request.Condition = nil, &client.Condition{FailIfEventsMatch: client.Query{{Tags: []string{"bulk"}}}}
			if _, matched := c.client.Append(ctx, "es", request); stale == nil || matched == nil {
				c.t.Errorf("got %v and %v, want two rejections", stale, matched)
			}
			request.Condition.AfterPosition = coldEvents
			_, err := c.client.Append(ctx, "es", request)
			return err
		})
		c.within(1, "a truncation", func(ctx context.Context) error {
			result, err := c.client.Stream("es", "bulk").Truncate(ctx, 19, client.End)
			if result.Start != 20 {
				c.t.Errorf("got %+v, want start 20", result)
			}
			return err
		})
	})
}

func TestColdRetriesAreRecognized(t *testing.T) {
	inOutages(t, func(c *coldStore) {
		c.StopAll() // The sequencer forgets the sources.
		c.StartAll()
		ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
		defer cancel()
		retry := func(id int) client.Event {
			event := rareEvent(id)
			event.Data, event.Format = coldRecord("es", id).Value, client.FormatBinary
			return event
		}
		var writers sync.WaitGroup
		writers.Go(func() {
			if got, err := c.client.Stream("es", "rare").Append(ctx, 1, retry(4)); !got.Duplicate || got.FirstVersion != 2 {
				c.t.Errorf("got %+v (%v), want a duplicate of version 2", got, err)
			}
		})
		writers.Go(func() {
			request := client.TopicAppend{Events: []client.TopicEvent{{Key: "rare", Event: retry(6)}}}
			if got, err := c.client.Append(ctx, "es", request); !got.Duplicate || got.FirstOffset != 6 {
				c.t.Errorf("got %+v (%v), want a duplicate of offset 6", got, err)
			}
		})
		for id := 0; id < coldEvents+6; id += 2 {
			c.kafka.Produce(ctx, coldRecord("es", id), nil) // The read below shows a failure.
			if id >= coldEvents {
				time.Sleep(4 * time.Second)
			}
		}
		c.Set(testtier.None)
		writers.Wait()
		c.check(c.kafka.Flush(ctx))
		events, err := c.client.Stream("es", "rare").All(ctx)
		if len(events) != 23 || slices.ContainsFunc(events, func(e client.Event) bool { return e.ID != fmt.Sprint(2*e.Version) }) {
			c.t.Errorf("got %+v (%v), want each event once and in order", events, err)
		}
	})
}

func TestColdReplayAndErasureWaitForTier(t *testing.T) {
	inOutages(t, func(c *coldStore) {
		ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute)
		defer cancel()
		end, err := c.client.EndOffsets(ctx, "es")
		c.check(err)
		replayed, records := make(chan error, 1), 0
		go func() {
			replayed <- c.client.Replay(ctx, client.ReplayRequest{To: end, Visit: func(client.Record) error { records++; return nil }})
		}()
		stream := c.client.Stream("es", "rare")
		_, err = stream.Erase(ctx, client.ExpectAny, client.End)
		c.check(err)
		time.Sleep(25 * time.Second)
		if status, err := stream.Erasure(ctx); err != nil || status.Done() || c.SlicesWith("secret") == 0 {
			c.t.Errorf("during the outage: %+v, %v", status, err)
		}
		c.Set(testtier.None)
		c.check(errors.Join(<-replayed, stream.AwaitErasure(ctx, nil)))
		others, err := c.client.Stream("es", "bulk").All(ctx)
		if left := c.SlicesWith("secret"); left > 0 || records != coldEvents || len(others) != coldEvents/2 {
			c.t.Errorf("%d slices have the secret; replayed %d records, and read %d others (%v)", left, records, len(others), err)
		}
		for node := 1; node <= c.Size; node++ {
			if _, body := c.GetFrom(node, "/v1/topics/es/records?text=secret"); !strings.Contains(body, `"records":[]`) {
				c.t.Errorf("node %d finds %.300s", node, body)
			}
		}
	})
}

func TestColdRecordsAreDeleted(t *testing.T) {
	withColdStore(t, func(c *coldStore) {
		ctx := c.t.Context()
		c.check(c.client.CreateTopics(ctx, client.Topic{Name: "plain", Partitions: 1}))
		for i := range 2 * coldEvents {
			c.check(c.kafka.ProduceSync(ctx, coldRecord("plain", i)).FirstErr())
		}
		testtier.Drain(c.t, c.admin, "plain")
		before := c.SlicesWith("")
		expectFewer := func(what string, fewest, most int) {
			c.Eventually(what, func(context.Context) error {
				now := c.SlicesWith("")
				if now >= before {
					return fmt.Errorf("%d slices are left", now)
				}
				time.Sleep(3 * time.Second)
				before = c.SlicesWith("")
				return nil
			})
			if got := strings.Count(c.get("/v1/topics/plain/records?clip=1", http.StatusOK), `"offset"`); got < fewest || got > most {
				c.t.Errorf("%s leaves %d records, want %d to %d", what, got, fewest, most)
			}
		}
		_, err := c.admin.DeleteTopic(ctx, "es")
		c.check(err)
		expectFewer("the deletion of a topic", 80, 80)
		_, err = c.admin.DeleteRecords(ctx, kadm.Offsets{"plain": {0: {Topic: "plain", At: 17}}})
		c.check(err)
		expectFewer("a trim", 63, 63)
		testtier.Alter(c.t, c.admin, map[string]string{"retention.bytes": "340000"}, "plain")
		expectFewer("retention by size", 19, 35)
		testtier.Alter(c.t, c.admin, map[string]string{"retention.ms": "1000"}, "plain")
		if expectFewer("retention by time", 0, 0); before > 0 {
			c.t.Errorf("%d slices are left", before)
		}
	})
}

func TestReadersLearnNothingAboutTheStore(t *testing.T) {
	withColdStore(t, func(c *coldStore) {
		c.Set(testtier.Fails)
		for _, path := range []string{"streams/rare", "events", "records"} {
			if body := c.get("/v1/topics/es/"+path, http.StatusServiceUnavailable); strings.Contains(body, "bucket") || !strings.Contains(body, "tier") {
				t.Errorf("%s: got %s, want the tier's failure without the store's message", path, body)
			}
		}
	})
}

func TestColdTimeLookupsRunInParallel(t *testing.T) {
	const partitions = 30
	withColdStore(t, func(c *coldStore) {
		topics := []string{"listed", "read", "reset"}
		_, err := c.admin.CreateTopics(c.t.Context(), partitions, -1, nil, topics...)
		c.check(err)
		var records []*kgo.Record
		for i := range 30 * partitions {
			records = append(records, &kgo.Record{Topic: topics[i%3], Key: []byte(strconv.Itoa(i))})
		}
		c.check(c.kafka.ProduceSync(c.t.Context(), records...).FirstErr())
		c.check(c.admin.CommitAllOffsets(c.t.Context(), "g", kadm.Offsets{"reset": {0: {Topic: "reset", At: 1}}}))
		testtier.Freeze(c.t, c.admin, topics...)
		for _, path := range []string{"/v1/topics/read/records?time=", "/v1/groups/g/reset?topic=reset&to="} {
			c.within(6, path, func(context.Context) error {
				c.get(path+"1999-01-01T00:00:00Z", http.StatusOK)
				return nil
			})
		}
		c.within(6, "ListOffsets", func(ctx context.Context) error {
			listed, err := c.admin.ListOffsetsAfterMilli(ctx, 1, "listed")
			listed.Each(func(l kadm.ListedOffset) {
				if l.Offset != 0 {
					t.Errorf("got %+v, want offset 0", l)
				}
			})
			return errors.Join(err, listed.Error())
		})
	})
}

func TestColdTimeLookupFreesItsConnection(t *testing.T) {
	inOutages(t, func(c *coldStore) {
		request := &kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{
			{Topic: "es", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: 1}}},
		}}
		leader := (c.follower+1)%3 + 1
		response, err := request.RequestWith(c.t.Context(), c.kafka.Broker(leader))
		c.check(err)
		if got := response.Topics[0].Partitions[0]; got.ErrorCode != kerr.KafkaStorageError.Code {
			c.t.Errorf("got %+v, want a storage error", got)
		}
	})
}

func TestStalledReplayWarnsOnce(t *testing.T) {
	inOutages(t, func(c *coldStore) {
		var logged strings.Builder
		config := c.ClientConfig()
		config.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		log, err := client.New(config)
		c.check(err)
		time.AfterFunc(time.Minute, func() { c.Set(testtier.None) })
		err = log.Replay(c.t.Context(), client.ReplayRequest{To: client.Offsets{"es": {coldEvents}}, Visit: func(client.Record) error { return nil }})
		log.Close()
		if err != nil || strings.Count(logged.String(), "tier") != 1 {
			c.t.Errorf("got %v and the log %q, want one warning", err, logged.String())
		}
	})
}
