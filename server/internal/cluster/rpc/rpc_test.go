package rpc

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/replication/transport"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// A loopback is a Transport that calls its own handler, or fails with err.
type loopback struct {
	handler func(context.Context, int32, []byte) ([]byte, error)
	err     error
}

func (l *loopback) Handle(_ uint8, handler func(context.Context, int32, []byte) ([]byte, error)) {
	l.handler = handler
}

func (l *loopback) Call(ctx context.Context, _ int32, _ uint8, request []byte) ([]byte, error) {
	if l.err != nil {
		return nil, l.err
	}
	return l.handler(ctx, 1, request)
}

// remoteError returns the error that a caller gets from a handler that fails with err.
func remoteError(t *testing.T, err error) error {
	t.Helper()
	var transport loopback
	Handle(&transport, 1, func(_ context.Context, _ *Reader, w *Writer) error {
		w.Int(7) // A partial result must not reach the caller.
		return err
	})
	_, err = Call(t.Context(), &transport, 2, 1, nil)
	return err
}

func TestReleasedEncoding(t *testing.T) {
	events := []streams.StoredEvent{
		{Version: 1, Partition: 2, Offset: 3, Timestamp: 4, Value: []byte("v"), Headers: []record.Header{{Key: []byte("k")}}},
		{Version: 2, Value: []byte{}},
	}
	producer := transaction.Producer{ID: 64, Epoch: 1}
	members := transaction.Members{Partitions: []record.Partition{5}, Groups: []string{"g"}}
	var w Writer
	w.Int(-1)
	w.Bool(true)
	w.Bytes(nil)
	w.Timeout(context.Background())
	w.Events(events)
	w.Producer(producer)
	w.Members(members)
	w.Rest([]byte("rest"))
	const want = "\x01" + "\x02" + "\x01" + "\xe0\xd4\x03" +
		"\x04" + "\x02\x04\x06\x08\x02v\x02\x02k\x01" + "\x04\x00\x00\x00\x00\x00" +
		"\x80\x01\x02" + "\x02\x0a\x02\x02g" + "rest"
	if string(w) != want {
		t.Fatalf("encoded %q, want %q", w, want)
	}
	r := NewReader(w)
	got := []any{r.Int(), r.Bool(), r.Bytes(), r.Timeout(), r.Events(), r.Producer(), r.Members()}
	if diff := cmp.Diff([]any{int64(-1), true, []byte(nil), DefaultTimeout, events, producer, members}, got); diff != "" {
		t.Error(diff)
	}
	if string(r.Buf) != "rest" || r.Invalid {
		t.Errorf("%q is left, invalid: %v", r.Buf, r.Invalid)
	}
}

func TestTimeoutIsWhatRemains(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for _, want := range []time.Duration{400 * time.Millisecond, time.Millisecond} {
			time.Sleep(600 * time.Millisecond)
			var w Writer
			w.Timeout(ctx)
			if got := NewReader(w).Timeout(); got != want {
				t.Errorf("timeout %v, want %v", got, want)
			}
		}
	})
}

func TestErrorsKeepTheirIdentity(t *testing.T) {
	const firstCode = 10
	released := []error{
		apierr.ErrUnknownTopicOrPartition, apierr.ErrNotLeader, apierr.ErrTimedOut, apierr.ErrMessageTooLarge,
		apierr.ErrCorruptMessage, apierr.ErrInvalidRecord, apierr.ErrInvalidTimestamp, apierr.ErrPolicyViolation,
		apierr.ErrInvalidRequest, apierr.ErrVersionConflict, apierr.ErrNotEventStore, apierr.ErrStorage,
		apierr.ErrLeaderNotAvailable, apierr.ErrShuttingDown, apierr.ErrUnsupportedCompression, apierr.ErrNotEnoughReplicas,
		apierr.ErrNotEnoughReplicasAfterAppend, apierr.ErrNotCoordinator, apierr.ErrCoordinatorNotAvailable,
		apierr.ErrConcurrentTransactions, apierr.ErrProducerFenced, apierr.ErrInvalidProducerIDMapping,
		apierr.ErrTransactionAbortable, apierr.ErrInvalidProducerEpoch, apierr.ErrInvalidTransaction,
	}
	for i, sentinel := range released {
		sent := fmt.Errorf("why: %w", sentinel)
		if code := int(encodeError(sent)[0]); code != firstCode+i {
			t.Errorf("%v has the code %d, want %d", sentinel, code, firstCode+i)
		}
		if got := remoteError(t, sent); !errors.Is(got, sentinel) || got.Error() != sent.Error() {
			t.Errorf("%v arrived as %v", sent, got)
		}
	}
}

func TestUnsentCallHasNoEffect(t *testing.T) {
	_, err := Call(t.Context(), &loopback{err: errors.Join(replication.ErrUnreachable, transport.ErrNotSent)}, 2, 1, nil)
	if errors.Is(err, apierr.ErrTimedOut) || !errors.Is(err, apierr.ErrLeaderNotAvailable) {
		t.Errorf("got %v, want an error after which CallLeader retries", err)
	}
}

func TestUnknownOutcomesAreTimeouts(t *testing.T) {
	call := func(failure error) error {
		_, err := Call(t.Context(), &loopback{err: failure}, 2, 1, nil)
		return err
	}
	for name, err := range map[string]error{
		"error without a code":    remoteError(t, errors.New("why")),
		"timeout and a rejection": remoteError(t, errors.Join(apierr.ErrNotLeader, apierr.ErrTimedOut)),
		"empty response":          decodeError(nil),
		"code of a newer release": decodeError([]byte{99}),
		"unknown call":            call(errors.New("no handler")),
		"unreachable":             call(replication.ErrUnreachable),
	} {
		if !errors.Is(err, apierr.ErrTimedOut) || errors.Is(err, ErrConnectionLost) != (name == "unreachable") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestConflict(t *testing.T) {
	sent := &streams.ConflictError{Expected: 3, Actual: 9, Unseen: []streams.StoredEvent{{Version: 4, Value: []byte("v")}}}
	if got, want := string(encodeError(sent)), "\x01\x06\x12\x02\x08\x00\x00\x00\x02v\x00"; got != want {
		t.Errorf("encoded %q, want %q", got, want)
	}
	if diff := cmp.Diff(error(sent), remoteError(t, fmt.Errorf("append: %w", sent))); diff != "" {
		t.Error(diff)
	}
	sent.Unseen[0].Value = make([]byte, MaxBytes)
	if diff := cmp.Diff(error(&streams.ConflictError{Expected: 3, Actual: 9}), remoteError(t, sent)); diff != "" {
		t.Errorf("with events that do not fit into a message: %s", diff)
	}
	if err := decodeError([]byte{statusConflict, 6}); !errors.Is(err, apierr.ErrVersionConflict) {
		t.Errorf("truncated conflict: %v", err)
	}
}

// A scriptedShard reports one leader after another, and then keeps the last.
type scriptedShard struct {
	leaders []int32
	closed  bool
}

func (s *scriptedShard) Closed() bool { return s.closed }

func (s *scriptedShard) Leader() int32 {
	leader := s.leaders[0]
	if len(s.leaders) > 1 {
		s.leaders = s.leaders[1:]
	}
	return leader
}

func TestCallLeader(t *testing.T) {
	const none, leader, deposed, unreachable, failing, short, conflicting = -1, 1, 2, 3, 4, 5, 6
	outcomes := map[int32]error{
		deposed: apierr.ErrNotLeader, unreachable: ErrConnectionLost, failing: apierr.ErrStorage,
		short: apierr.ErrNotEnoughReplicas, conflicting: &streams.ConflictError{},
	}
	for _, test := range []struct {
		name               string
		leaders            []int32
		idempotent, closed bool
		want               error
		took               time.Duration
	}{
		{name: "election", leaders: []int32{deposed, none, leader}, took: 2 * RetryBackoff},
		{name: "other error", leaders: []int32{failing, leader}, idempotent: true, want: apierr.ErrStorage},
		{name: "lost", leaders: []int32{unreachable, leader}, want: ErrConnectionLost},
		{name: "lost and idempotent", leaders: []int32{unreachable, leader}, idempotent: true, took: RetryBackoff},
		{name: "lost and then rejected", leaders: []int32{unreachable, deposed}, idempotent: true, want: ErrConnectionLost, took: DefaultTimeout},
		{name: "lost and then failed", leaders: []int32{unreachable, failing}, idempotent: true, want: ErrConnectionLost, took: RetryBackoff},
		{name: "lost and then too few replicas", leaders: []int32{unreachable, short}, idempotent: true, want: ErrConnectionLost, took: RetryBackoff},
		{name: "lost during shutdown", leaders: []int32{unreachable}, idempotent: true, closed: true, want: ErrConnectionLost},
		{name: "lost and then a conflict", leaders: []int32{unreachable, conflicting}, idempotent: true, want: apierr.ErrVersionConflict, took: RetryBackoff},
		{name: "no leader", leaders: []int32{none}, want: apierr.ErrLeaderNotAvailable, took: DefaultTimeout},
		{name: "shutdown", leaders: []int32{none}, closed: true, want: apierr.ErrShuttingDown},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				start := time.Now()
				shard := &scriptedShard{test.leaders, test.closed}
				err := CallLeader(t.Context(), shard, test.idempotent, func(node int32) error { return outcomes[node] })
				if took := time.Since(start); !errors.Is(err, test.want) || took != test.took {
					t.Errorf("%v after %v, want %v after %v", err, took, test.want, test.took)
				}
			})
		})
	}
}

// FuzzReader checks that no message makes a reader panic or return more elements than it has bytes.
func FuzzReader(f *testing.F) {
	f.Add(encodeError(&streams.ConflictError{Unseen: []streams.StoredEvent{{Headers: []record.Header{{Key: []byte("k")}}}}}))
	f.Add([]byte("\xfe\xff\xff\xff\x0f"))
	f.Add([]byte("\x02\x00\x00\x00\x00\x00\xfe\xff\xff\xff\x0f"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := decodeError(b); (err == nil) != (len(b) > 0 && b[0] == statusOK) {
			t.Errorf("error %v", err)
		}
		events, members := NewReader(b).Events(), NewReader(b).Members()
		if n := max(len(events), len(members.Partitions), len(members.Groups)); n > len(b) {
			t.Errorf("%d elements from %d bytes", n, len(b))
		}
	})
}
