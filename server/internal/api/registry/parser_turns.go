package registry

import "hash/crc32"

const (
	// runningParses bounds the memory and the processors that parsing takes.
	runningParses = 4
	// parsesPerUser keeps one user's requests from standing before those of all others.
	parsesPerUser = runningParses / 2
)

// parserTurns decides which requests may have parsed schemas, which are many times larger than their texts.
type parserTurns struct {
	all    chan struct{}
	users  [64]chan struct{} // Users whose names have the same hash share one.
	writer chan struct{}     // All writers wait for this one, so it does not queue behind its user's other requests.
}

func newParserTurns() *parserTurns {
	t := &parserTurns{all: make(chan struct{}, runningParses), writer: make(chan struct{}, 1)}
	for i := range t.users {
		t.users[i] = make(chan struct{}, parsesPerUser)
	}
	return t
}

// take waits for a turn, and returns the function that ends it.
func (t *parserTurns) take(q *Request) (end func(), _ error) {
	ctx, own := q.Context, t.users[crc32.ChecksumIEEE([]byte(q.User))%uint32(len(t.users))]
	if q.isWriter {
		own = t.writer
	}
	if err := acquire(ctx, own); err != nil {
		return nil, err
	}
	if err := acquire(ctx, t.all); err != nil {
		<-own
		return nil, err
	}
	return func() { <-t.all; <-own }, nil
}
