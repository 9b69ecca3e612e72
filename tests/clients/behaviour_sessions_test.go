package clients

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// These histories of TestBehaviourOfFairness have sessions that expire.

const (
	loginLifetime = 3 * time.Second
	// memberLifetime is the shortest session of a group's member. A join that waits for its end outlasts a login.
	memberLifetime = 6 * time.Second
)

// newUser returns the login of a new user.
func newUser(t *testing.T, s *contender) sasl.Mechanism {
	t.Helper()
	user := scram.Auth{User: unique("user"), Pass: "secret"}
	altered, err := s.admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: user.User, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: user.Pass}})
	noError(t, errors.Join(err, altered.Error()))
	cl := franz(t, kgo.SeedBrokers(s.logins), kgo.SASL(user.AsSha256Mechanism()))
	await(t.Context(), t, "the user can log in", func() error { return cl.Ping(t.Context()) })
	return user.AsSha256Mechanism()
}

// repeatedLogins logs in on one connection again and again, before and after its session has ended. Only the last
// response of a login may have a lifetime, because librdkafka starts another login when any lifetime has passed.
func repeatedLogins(t *testing.T, s *contender) string {
	mechanism := newUser(t, s)
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", s.logins)
	noError(t, err)
	defer conn.Close()
	noError(t, conn.SetDeadline(time.Now().Add(smokeTimeout)))
	// Kafka rejects a login within a second of the previous one.
	pauses := []time.Duration{loginLifetime / 2, loginLifetime / 2, loginLifetime, loginLifetime}
	s.random.Shuffle(len(pauses), func(i, j int) { pauses[i], pauses[j] = pauses[j], pauses[i] })
	var all [][]int64
	for _, pause := range slices.Insert(pauses, 0, 0) {
		noError(t, sleep.For(t.Context(), pause+time.Duration(s.random.Int64N(int64(time.Second)))))
		handshake := exchangeOn(t, conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()}).(*kmsg.SASLHandshakeResponse)
		session, token, err := mechanism.Authenticate(t.Context(), s.logins)
		noError(t, errors.Join(err, kerr.ErrorForCode(handshake.ErrorCode)))
		var lifetimes []int64
		for done := false; !done; {
			step := exchangeOn(t, conn, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: token}).(*kmsg.SASLAuthenticateResponse)
			done, token, err = session.Challenge(step.SASLAuthBytes)
			noError(t, errors.Join(err, kerr.ErrorForCode(step.ErrorCode)))
			if lifetimes = append(lifetimes, step.SessionLifetimeMillis); done != (step.SessionLifetimeMillis > 0) {
				t.Errorf("login %d: response %d has a lifetime of %d ms", len(all), len(lifetimes), step.SessionLifetimeMillis)
			}
		}
		all = append(all, lifetimes)
	}
	return fmt.Sprintf("the lifetimes in the responses of each login: %d", all)
}

// exchangeOn sends a request in a version that is not flexible, and returns the response.
func exchangeOn(t *testing.T, conn net.Conn, request kmsg.Request) kmsg.Response {
	t.Helper()
	_, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, request, 0))
	noError(t, err)
	header := kbin.Reader{Src: make([]byte, 8)} // the size and the correlation id
	_, err = io.ReadFull(conn, header.Src)
	noError(t, err)
	body, response := make([]byte, header.Int32()-4), request.ResponseKind()
	_, err = io.ReadFull(conn, body)
	noError(t, errors.Join(err, response.ReadFrom(body)))
	return response
}

// expiringMember cuts off a group's only member. The next one waits for its partitions until its own login has expired,
// and so has the idle producer's. Both must then go on.
func expiringMember(t *testing.T, s *contender) string {
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	partitions, rounds := 2+s.random.IntN(5), 2+s.random.IntN(2)
	topic, login := s.newTopic(t, "sessions", partitions), []kgo.Opt{kgo.SeedBrokers(s.logins), kgo.SASL(newUser(t, s))}
	producer, written := franz(t, slices.Concat(login, plainRecords)...), make([]int64, partitions)
	for range rounds {
		for p := range written {
			for range 1 + s.random.IntN(20) {
				noError(t, producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: int32(p)}).FirstErr())
				written[p]++
			}
		}
		alive, cutOff := context.WithCancel(ctx)
		member := franz(t, slices.Concat(login, []kgo.Opt{
			kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(), kgo.RequestRetries(0),
			kgo.SessionTimeout(memberLifetime), kgo.HeartbeatInterval(time.Second), kgo.FetchMaxWait(time.Second),
			kgo.Dialer(func(_ context.Context, network, address string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(alive, network, address)
				if err == nil {
					context.AfterFunc(alive, func() { _ = conn.Close() })
				}
				return conn, err
			}),
		})...)
		for read := make([]int64, partitions); !slices.Equal(read, written); {
			fetches := member.PollFetches(ctx)
			if ctx.Err() != nil {
				t.Fatalf("the member has read %d of %d records", read, written)
			}
			fetches.EachRecord(func(r *kgo.Record) { read[r.Partition] = r.Offset + 1 })
		}
		cutOff()
		member.Close()
	}
	return fmt.Sprintf("%d members in turn read up to %d records", rounds, written)
}
