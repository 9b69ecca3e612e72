package queue

import (
	"context"
	"sync"
	"time"

	"github.com/stela-db/stela/log/record"
)

// maxWatchers is how many receivers of one line watch the partitions at a time.
const maxWatchers = 32

// waitingLines keeps thousands of waiting receivers from all asking the leader after every change. Only the first ones
// of a line watch the partitions. Each that gets its messages makes room for the next, which asks at once.
type waitingLines struct {
	mu    sync.Mutex // guards byKey, and the members of each line
	byKey map[lineKey]*waitingLine
}

// A lineKey identifies the receivers that may get the same messages.
type lineKey struct {
	group string
	topic record.TopicID
	busy  bool
}

type waitingLine struct {
	watchers chan struct{} // has an element for each receiver that watches
	members  int           // watching or not; the line is deleted at 0
}

// inTurn calls watch when it is the receiver's turn. It reports false if the deadline passes or ctx ends first.
func (l *waitingLines) inTurn(ctx context.Context, request *Receive, deadline time.Time, watch func()) bool {
	key := lineKey{request.Group, request.Topic.ID, request.Busy}
	line := l.join(key)
	defer l.leave(key)
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case line.watchers <- struct{}{}:
		defer func() { <-line.watchers }()
		watch()
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

func (l *waitingLines) join(key lineKey) *waitingLine {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byKey == nil {
		l.byKey = map[lineKey]*waitingLine{}
	}
	line := l.byKey[key]
	if line == nil {
		line = &waitingLine{watchers: make(chan struct{}, maxWatchers)}
		l.byKey[key] = line
	}
	line.members++
	return line
}

func (l *waitingLines) leave(key lineKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	line := l.byKey[key]
	line.members--
	if line.members == 0 {
		delete(l.byKey, key)
	}
}
