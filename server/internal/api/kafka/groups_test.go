package kafka

import (
	"context"
	"net"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// newBudgetedRequest returns a request that holds the given number of bytes of a server's memory budget.
func newBudgetedRequest(t testing.TB, version int16, bytes int64) (*request, *Server) {
	t.Helper()
	s := idle(t, Limits{})
	ours, remote := net.Pipe()
	t.Cleanup(func() {
		_ = ours.Close()
		_ = remote.Close()
	})
	go func() { // reads responses until the pipe is closed
		for {
			if _, err := receiveResponse(remote); err != nil {
				return
			}
		}
	}()
	r := &request{version: version, connection: &connection{server: s, conn: ours}, ctx: context.Background()}
	if err := r.reserve(bytes); err != nil {
		t.Fatal(err)
	}
	return r, s
}

// TestGroupsDoNotRetainRequestBody: a group does not keep the request's body in memory, which may be much
// larger than what it needs. Neither the body nor its reservation is held while the request waits for other
// members.
func TestGroupsDoNotRetainRequestBody(t *testing.T) {
	const said = "what a member says"
	r, s := newBudgetedRequest(t, 9, 1000)
	metadata := []byte(said)
	join := &kmsg.JoinGroupRequest{Version: 9, Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: metadata}}}
	retained := toJoin(r, join)
	clear(metadata)
	if got := string(retained.Protocols[0].Metadata); got != said || join.Protocols != nil {
		t.Errorf("metadata %q after the body was used again", got)
	}
	if s.requestMemory.Available() != s.limits.TotalRequestBytes {
		t.Errorf("a join that waits holds %d bytes", s.limits.TotalRequestBytes-s.requestMemory.Available())
	}
	r, s = newBudgetedRequest(t, 5, 1000)
	data := []byte(said)
	sync := &kmsg.SyncGroupRequest{Version: 5, GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: "m", MemberAssignment: data}}}
	assigned := toSync(r, sync)
	clear(data)
	if got := string(assigned.Assignments[0].Data); got != said || sync.GroupAssignment != nil {
		t.Errorf("assignment %q after the body was used again", got)
	}
	if s.requestMemory.Available() != s.limits.TotalRequestBytes {
		t.Errorf("a sync that waits holds %d bytes", s.limits.TotalRequestBytes-s.requestMemory.Available())
	}
}

// TestFetchGivesBodyBack: a waiting fetch holds memory for its partitions, but not for its body.
func TestFetchGivesBodyBack(t *testing.T) {
	r, s := newBudgetedRequest(t, 11, 1<<20)
	in := kmsg.NewPtrFetchRequest()
	in.SetVersion(11)
	in.ReplicaID = 1 // is rejected, so that no broker is needed
	in.Topics = []kmsg.FetchRequestTopic{{Topic: "t"}}
	body := requestReader{buf: in.AppendTo(nil)}
	if err := fetch(r, &body); err != nil {
		t.Fatal(err)
	}
	if held := s.limits.TotalRequestBytes - s.requestMemory.Available(); held != r.reserved || held > 1000 || body.buf != nil {
		t.Errorf("a fetch of one topic holds %d bytes and %d of its body", held, len(body.buf))
	}
}

// TestRequestsAreAsLargeAsTheyNeed: data after the last field is rejected, and only a few keys allow large
// requests.
func TestRequestsAreAsLargeAsTheyNeed(t *testing.T) {
	heartbeat := kmsg.NewPtrHeartbeatRequest()
	fetched := kmsg.NewPtrFetchRequest()
	fetched.SetVersion(11)
	for _, in := range []kmsg.Request{heartbeat, fetched} {
		body := in.AppendTo(nil)
		for extra, want := range map[int]bool{maxTrailing: true, maxTrailing + 1: false} {
			longer := append(slices.Clip(body), make([]byte, extra)...)
			var err error
			if in == kmsg.Request(fetched) {
				r, _ := newBudgetedRequest(t, 11, int64(len(longer)))
				err = fetch(r, &requestReader{buf: longer})
			} else {
				_, err = validateBody(heartbeatSchema(), longer, 0, false)
			}
			if (err == nil) != want {
				t.Errorf("%T with %d bytes after its end: %v", in, extra, err)
			}
		}
	}
	limits := Limits{}.withDefaults()
	for i := range apiTable {
		a := &apiTable[i]
		large := a.name == "create_topics" || a.name == "alter_configs" || a.name == "incremental_alter_configs"
		if got := limits.maxRequestBytes(a); (got > defaultMaxRequestBytes) != large {
			t.Errorf("%s: requests of up to %d bytes", a.name, got)
		}
	}
}
