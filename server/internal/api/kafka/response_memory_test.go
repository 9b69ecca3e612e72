package kafka

import (
	"encoding/binary"
	"errors"
	"net"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/budget"
)

// TestResponsesReserveMemory: memory is reserved before a response is built, and a response larger than the
// whole budget is rejected.
func TestResponsesReserveMemory(t *testing.T) {
	r, s := newBudgetedRequest(t, 0, 0)
	if !r.reserveResponse(freeResponseBytes/2-structBytes) || r.responseMemory.reserved != 0 {
		t.Errorf("a small response holds %d bytes", r.responseMemory.reserved)
	}
	parts := 0
	for r.reserveResponse(1 << 20) {
		if parts++; r.responseMemory.reserved < r.responseMemory.bytes || s.limits.TotalResponseBytes-s.responseMemory.Available() != r.responseMemory.reserved {
			t.Fatalf("a response of %d bytes has %d, the budget says %d", r.responseMemory.bytes, r.responseMemory.reserved, s.limits.TotalResponseBytes-s.responseMemory.Available())
		}
	}
	if wanted := int(s.limits.TotalResponseBytes >> 21); parts < wanted-2 || parts > wanted || !errors.Is(r.responseMemory.err, budget.ErrExhausted) {
		t.Errorf("%d parts of 1 MiB, then %v", parts, r.responseMemory.err)
	}
}

// TestResponseMemoryExhausted: when there is no memory for a response, the connection is closed and its
// reservation released.
func TestResponseMemoryExhausted(t *testing.T) {
	s := idle(t, Limits{})
	const listGroups = 16
	s.apiByKey(listGroups).handle = func(r *request, _ kmsg.Request) kmsg.Response {
		for r.reserveResponse(1 << 20) {
			continue
		}
		return nil
	}
	ours, remote := net.Pipe()
	c := newConnection(s, &s.config.Listeners[0], remote)
	ended := make(chan struct{})
	go func() {
		c.run()
		close(ended)
	}()
	send(t, ours, listGroups, 0, 1, nil)
	checkClosed(t, "a response without bounds", ours)
	<-ended
	if s.responseMemory.Available() != s.limits.TotalResponseBytes {
		t.Errorf("%d bytes of %d are left", s.responseMemory.Available(), s.limits.TotalResponseBytes)
	}
}

// TestLongStringsAreTruncated: 16-bit lengths do not overflow, and characters are not cut.
func TestLongStringsAreTruncated(t *testing.T) {
	long := strings.Repeat("ü", 20_000)
	w := responseWriter{}
	w.string(long)
	if n := int(int16(binary.BigEndian.Uint16(w.bytes))); n != maxStringBytes-1 || len(w.bytes) != 2+n || !utf8.Valid(w.bytes[2:]) {
		t.Errorf("a text of %d bytes is told as one of %d in %d", len(long), n, len(w.bytes)-2)
	}
	if got := *errorMessage(errors.New("x" + long)); len(got) > maxMessageBytes || len(got) < maxMessageBytes-1 || !utf8.ValidString(got) {
		t.Errorf("an error's text of %d bytes", len(got))
	}
}

// TestScanBoundsElements: no request has more than 10,000 topics, groups or resources.
func TestScanBoundsElements(t *testing.T) {
	for _, c := range []struct {
		groups int
		fails  bool
	}{{maxNames, false}, {maxNames + 1, true}} {
		in := &kmsg.DescribeGroupsRequest{Groups: make([]string, c.groups)}
		if _, err := validateBody(describeGroupsSchema(), in.AppendTo(nil), 0, false); (err != nil) != c.fails {
			t.Errorf("%d groups: %v", c.groups, err)
		}
	}
	sync := &kmsg.SyncGroupRequest{GroupAssignment: make([]kmsg.SyncGroupRequestGroupAssignment, maxNames+1)}
	if _, err := validateBody(syncGroupSchema(), sync.AppendTo(nil), 0, false); err != nil {
		t.Errorf("assignments of %d members: %v", maxNames+1, err)
	}
	offsets := &kmsg.ListOffsetsRequest{Version: 1, Topics: make([]kmsg.ListOffsetsRequestTopic, 2)}
	for i := range offsets.Topics {
		offsets.Topics[i].Partitions = make([]kmsg.ListOffsetsRequestTopicPartition, maxPartitions/2)
	}
	if _, err := validateBody(listOffsetsSchema(), offsets.AppendTo(nil), 1, false); !errors.Is(err, errMalformed) {
		t.Errorf("%d partitions and topics: %v", maxPartitions+2, err)
	}
}
