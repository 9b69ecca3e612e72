package simtest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
)

const (
	// interruptedID is the transactional id whose transaction is open in the saved state.
	interruptedID = "interrupted"
	// lostCause is in the message of each error that Stela words itself.
	lostCause = "restored or recovered"
)

// A survivor is a client that holds something from before a rollback.
type survivor struct {
	name  string
	cause string // is in the error if what the client holds is lost
	use   func(context.Context) error
}

func (s survivor) resume(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	return s.use(ctx)
}

func (s survivor) isFenced(err error) bool {
	return err != nil && strings.Contains(err.Error(), s.cause)
}

func (r *rollbackRun) newClient(withKafka bool) *client.Client {
	config := client.Config{HTTP: r.work.httpAddresses, Dial: r.dial}
	if withKafka {
		config.Brokers = r.work.brokers
	}
	c, err := client.New(config)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	r.closers = append(r.closers, c.Close)
	return c
}

func (r *rollbackRun) newKafka(options ...kgo.Opt) *kgo.Client {
	k, err := kgo.NewClient(r.work.options(append(options, kgo.Dialer(r.dial))...)...)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	r.closers = append(r.closers, k.Close)
	return k
}

// call sends a request about the ledger, which is a POST if it has a body. The first id of a
// subscription is returned as the header Id.
func (r *rollbackRun) call(ctx context.Context, path, body string, headers ...string) (http.Header, error) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+r.work.httpAddresses[0]+"/v1/topics/"+ledgerTopic+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	for _, header := range append(headers, "Content-Type: application/json") {
		name, value, _ := strings.Cut(header, ": ")
		request.Header.Set(name, value)
	}
	response, err := (&http.Transport{DialContext: r.dial, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	line, err := bufio.NewReader(response.Body).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if line == "event: problem\n" {
		return nil, errors.New("the subscription cannot start yet")
	}
	// A version conflict says that the token was understood, and that the stream has moved on.
	if response.StatusCode >= http.StatusBadRequest && !strings.Contains(line, "version-conflict") {
		return nil, errors.New(line)
	}
	response.Header.Set("Id", strings.TrimSpace(strings.TrimPrefix(line, "id:")))
	return response.Header, nil
}

// holdPositions takes every kind of token for the present end of the ledger.
func (r *rollbackRun) holdPositions(ctx context.Context) (all []survivor, err error) {
	const stream, live = "/streams/" + ledgerStream, "Accept: text/event-stream"
	take := func(name, path string, headers ...string) string {
		header, failure := r.call(ctx, path, "", headers...)
		err = errors.Join(err, failure)
		return header.Get(name)
	}
	add := func(name, path, body string, headers ...string) {
		all = append(all, survivor{name, lostCause, func(ctx context.Context) error {
			_, err := r.call(ctx, path, body, headers...)
			return err
		}})
	}
	cursor, tag := take("Cursor", "/events"), take("ETag", stream)
	add("a cursor", "/events?after="+cursor, "")
	add("a backward cursor", "/events?direction=backward&after="+cursor, "")
	add("a cursor of records", "/records?after="+take("Cursor", "/records"), "")
	add("a topic's event id", "/events", "", live, "Last-Event-ID: "+take("Id", "/events?after=end", live))
	add("a stream's event id", stream, "", live, "Last-Event-ID: "+take("Id", stream+"?from=end", live))
	add("a read's entity tag", stream, "", "If-Match: "+tag)
	add("an append's entity tag", stream, "[]", "If-Match: "+tag)

	c := r.newClient(false)
	page, _, failure := c.ReadEvents(ctx, ledgerTopic, client.EventsRequest{})
	version := page.Position - 1 // Until the survivors resume, the topic has only one stream.
	appendIf := func(c *client.Client, condition client.Condition) func(context.Context) error {
		return func(ctx context.Context) error {
			condition.FailIfEventsMatch = client.Query{{Types: []string{"closed"}}}
			_, err := c.Append(ctx, ledgerTopic, client.TopicAppend{Events: []client.TopicEvent{{Event: r.nextEvent(), Key: "other"}}, Condition: &condition})
			return err
		}
	}
	return append(all,
		survivor{"a condition's cursor", lostCause, appendIf(r.newClient(false), client.Condition{After: page.Cursor})},
		survivor{"a condition's position", lostCause, appendIf(c, client.Condition{AfterPosition: page.Position})},
		survivor{"a read from a version", lostCause, func(ctx context.Context) error {
			_, _, err := c.Stream(ledgerTopic, ledgerStream).Read(ctx, client.ReadRequest{From: version + 1})
			return err
		}},
		survivor{"a wait for a version", lostCause, func(ctx context.Context) error {
			_, _, err := c.Stream(ledgerTopic, ledgerStream).Read(ctx, client.ReadRequest{MinVersion: &version})
			return err
		}},
	), errors.Join(err, failure)
}

// holdEpochs starts the clients that the saved state knows, but whose later steps it cannot know.
func (r *rollbackRun) holdEpochs(ctx context.Context) ([]survivor, error) {
	k := r.newKafka()
	open, idle := &transactor{w: r.work, client: k, id: interruptedID}, &transactor{w: r.work, client: k, id: "idle"}
	if err := errors.Join(open.start(ctx), idle.start(ctx), open.write(ctx, 0, "first half")); err != nil {
		return nil, err
	}
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.InstanceID, join.ProtocolType, join.SessionTimeoutMillis = "classic", new("static"), "test", 600_000
	join.RebalanceTimeoutMillis, join.Protocols = 60_000, []kmsg.JoinGroupRequestProtocol{{Name: "any"}}
	joined, err := join.RequestWith(ctx, k)
	if err != nil {
		return nil, err
	}
	synced, err := (&kmsg.SyncGroupRequest{
		Group: join.Group, MemberID: joined.MemberID, Generation: joined.Generation, ProtocolType: joined.ProtocolType, Protocol: joined.Protocol,
	}).RequestWith(ctx, k)
	if err != nil {
		return nil, err
	}
	heartbeat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	heartbeat.Group, heartbeat.MemberID, heartbeat.RebalanceTimeoutMillis = "assigned", "member", 60_000
	heartbeat.SubscribedTopicNames, heartbeat.Topics = []string{ledgerTopic}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	member, err := heartbeat.RequestWith(ctx, k)
	if err != nil {
		return nil, err
	}
	return []survivor{
		{"an open transaction", "PRODUCER_FENCED", func(ctx context.Context) error { return open.end(ctx, true) }},
		{"an idle transactional producer", "PRODUCER_", func(ctx context.Context) error { return idle.write(ctx, 1, "second half") }},
		{"a generation", "UNKNOWN_MEMBER_ID", func(ctx context.Context) error {
			in := &kmsg.HeartbeatRequest{Group: join.Group, MemberID: joined.MemberID, Generation: joined.Generation}
			_, err := open.request(ctx, in, func(out kmsg.Response) int16 { return out.(*kmsg.HeartbeatResponse).ErrorCode })
			return err
		}},
		{"a member epoch", "UNKNOWN_MEMBER_ID", func(ctx context.Context) error {
			heartbeat.MemberEpoch = member.MemberEpoch
			_, err := open.request(ctx, heartbeat, func(out kmsg.Response) int16 { return out.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode })
			return err
		}},
	}, errors.Join(kerr.ErrorForCode(joined.ErrorCode), kerr.ErrorForCode(synced.ErrorCode), kerr.ErrorForCode(member.ErrorCode))
}

// holdSessions starts clients that keep running, and lets them get to the end of the lost history.
func (r *rollbackRun) holdSessions(ctx context.Context) ([]survivor, error) {
	events, c := r.kept+r.lost, r.newClient(true)
	reader, err := c.Reader(client.ReaderConfig{From: client.Offsets{ledgerTopic: {0}}})
	if err != nil {
		return nil, err
	}
	consumer, err := c.Consumer(client.ConsumerConfig{Group: workGroup, Topics: []string{ledgerTopic}})
	if err != nil {
		return nil, err
	}
	following, cancel := context.WithCancel(ctx)
	next, stop := iter.Pull2(c.Stream(ledgerTopic, ledgerStream).Subscribe(following, client.StreamSubscription{}))
	r.closers = append(r.closers, reader.Close, consumer.Close, cancel, stop)
	all := []survivor{
		{"a reader", lostCause, func(ctx context.Context) error {
			_, err := reader.Poll(ctx, 1)
			return err
		}},
		{"a consumer", "fetch ", func(ctx context.Context) error { // It loses its offset or its membership first.
			_, err := consumer.Poll(ctx, 1)
			return err
		}},
		{"a subscriber", lostCause, func(ctx context.Context) error {
			defer context.AfterFunc(ctx, cancel)()
			_, err, _ := next()
			return err
		}},
	}
	for i := range events * len(all) {
		err = errors.Join(err, all[i%len(all)].use(ctx))
	}
	producer := r.newKafka(kgo.StopProducerOnDataLossDetected())
	produce := func(ctx context.Context) error {
		return producer.ProduceSync(ctx, &kgo.Record{Topic: workTopic}).FirstErr()
	}
	// This client learns the version from a conflict, without any HTTP request.
	stream := r.newClient(true).Stream(ledgerTopic, ledgerStream)
	_, failure := stream.Append(ctx, client.Expected(events), r.nextEvent())
	conflict, ok := errors.AsType[*client.ConflictError](failure)
	messages, failure := c.Queue(ledgerQueue).Receive(ctx, ledgerTopic, events, time.Second)
	if !ok || len(messages) != events {
		return nil, errors.Join(err, failure, fmt.Errorf("conflict: %t, messages: %d of %d", ok, len(messages), events))
	}
	return append(all,
		survivor{"an idempotent producer", "OUT_OF_ORDER_SEQUENCE_NUMBER", produce},
		survivor{"an expected version", lostCause, func(ctx context.Context) error {
			_, err := stream.Append(ctx, client.Expected(conflict.Actual), r.nextEvent())
			return err
		}},
		survivor{"a receipt", "stale", func(ctx context.Context) error {
			_, err := r.newClient(false).Queue(ledgerQueue).Receive(ctx, ledgerTopic, events, time.Second)
			stale, failure := c.Queue(ledgerQueue).Acknowledge(ctx, ledgerTopic, client.Outcomes{Accept: []string{messages[events-1].Receipt}})
			if len(stale) > 0 {
				return errors.New("the receipt is stale")
			}
			return errors.Join(err, failure)
		}},
	), errors.Join(err, produce(ctx))
}
