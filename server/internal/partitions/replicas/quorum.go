package replicas

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/varint"
	"github.com/stela-db/stela/log/record"
)

// quorumFormat is the first byte of the response.
const quorumFormat = 0

// errNotMetadataLeader is the answer of a node that does not lead the metadata, or no longer does.
var errNotMetadataLeader = errors.New("this node does not lead the metadata")

// Quorum returns the state of the metadata's Raft group, as its leader knows it. It fails without a leader that answers.
func (t *Tracker) Quorum(ctx context.Context) (ShardStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	leader := t.config.Replication.Group(record.Metadata).Leader().Node
	if leader == t.config.Node {
		return ReadStatus(t.config.Node, t.config.Replication).Shards[record.Metadata], nil
	}
	if leader < 0 {
		return ShardStatus{}, errors.New("the metadata has no leader")
	}
	response, err := t.config.Replication.Call(ctx, leader, kinds.CallQuorum, nil)
	if err != nil {
		return ShardStatus{}, fmt.Errorf("ask node %d, which leads the metadata: %w", leader, err)
	}
	return parseQuorum(response, leader, time.Now())
}

func parseQuorum(response []byte, leader int32, now time.Time) (ShardStatus, error) {
	r := varint.Reader{Buf: bytes.TrimPrefix(response, []byte{quorumFormat})}
	readTime := func() time.Time {
		if age := r.Int(); age >= 0 {
			return now.Add(-time.Duration(age) * time.Millisecond)
		}
		return time.Time{}
	}
	status := ShardStatus{Leader: leader, Term: record.Term(r.Int()), Commit: record.Index(r.Int()), Last: record.Index(r.Int())}
	for len(r.Buf) > 0 && !r.Invalid {
		f := FollowerStatus{Node: int32(r.Int()), Voter: r.Int() != 0, Match: record.Index(r.Int())}
		f.LastAppend, f.LastCaughtUp = readTime(), readTime()
		f.Lag = uint64(status.Last - min(f.Match, status.Last))
		status.Followers = append(status.Followers, f)
	}
	if r.Invalid {
		return ShardStatus{}, fmt.Errorf("malformed answer of node %d", leader)
	}
	return status, nil
}

// handleQuorum responds with the term, the last committed entry and the last entry, and for each
// follower its node, whether it votes, its last entry, and how many milliseconds ago it last acknowledged an
// append and was last caught up, or -1. All are varints.
func (t *Tracker) handleQuorum(_ context.Context, _ int32, _ []byte) ([]byte, error) {
	status := &ReadStatus(t.config.Node, t.config.Replication).Shards[record.Metadata]
	if status.Leader != t.config.Node {
		return nil, errNotMetadataLeader
	}
	return formatQuorum(status, time.Now()), nil
}

func formatQuorum(status *ShardStatus, now time.Time) []byte {
	response := []byte{quorumFormat}
	age := func(at time.Time) int64 {
		if at.IsZero() {
			return -1
		}
		return now.Sub(at).Milliseconds()
	}
	for _, number := range []uint64{uint64(status.Term), uint64(status.Commit), uint64(status.Last)} {
		response = binary.AppendVarint(response, int64(number))
	}
	for _, f := range status.Followers {
		votes := int64(0)
		if f.Voter {
			votes = 1
		}
		for _, number := range []int64{int64(f.Node), votes, int64(f.Match), age(f.LastAppend), age(f.LastCaughtUp)} {
			response = binary.AppendVarint(response, number)
		}
	}
	return response
}
