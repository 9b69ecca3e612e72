package client

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// A Command is a decision on one stream.
type Command struct {
	// ID stays the same when the command is repeated.
	ID string
	// Decide returns the events to append, without ids. It may be called several times, so it must have no side effects.
	// It may change history, but must not keep it.
	Decide func(history []Event) ([]Event, error)
	// AllowTruncated decides also on a truncated stream, which has forgotten its earlier commands.
	AllowTruncated bool
}

// HandleResult is the outcome of a Command.
type HandleResult struct {
	Version   int64 // of the command's last event, or of the stream if it has led to none
	Duplicate bool  // its events were already stored, perhaps by an earlier attempt of the same call
}

// Handle loads the stream, and appends what the command decides. After a conflict it decides again, until
// ctx ends. The events get the ids ID/0, ID/1 and so on, so a command takes effect once in a stream, whichever
// process repeats it and in whichever language. One that has led to no events may succeed later.
//
// The client keeps the streams that it has loaded, up to Config.CacheBytes, and reads only their new events.
func (s *Stream) Handle(ctx context.Context, command Command) (HandleResult, error) {
	if command.ID == "" || command.Decide == nil {
		return HandleResult{}, errors.New("a command needs an ID and a function Decide")
	}
	for backoff := 10 * time.Millisecond; ; backoff = min(2*backoff, time.Second) {
		result, events, err := s.decide(ctx, command)
		if err != nil || len(events) == 0 {
			return result, err
		}
		for i := range events {
			if events[i].ID != "" {
				return HandleResult{}, errors.New("a command's events get their ids from it: leave ID empty")
			}
			events[i].ID = command.ID + "/" + strconv.Itoa(i)
		}
		stored, err := s.Append(ctx, Expected(result.Version), events...)
		if _, isConflict := errors.AsType[*ConflictError](err); !isConflict {
			return HandleResult{stored.LastVersion, stored.Duplicate}, err
		}
		if ended := sleep.For(ctx, rand.N(backoff)); ended != nil {
			return HandleResult{}, errors.Join(ended, err)
		}
	}
}

func (s *Stream) decide(ctx context.Context, command Command) (HandleResult, []Event, error) {
	loaded, err := s.load(ctx)
	if err != nil {
		return HandleResult{}, nil, err
	}
	defer func() { s.client.streams.put(loaded, cmp.Or(s.client.config.CacheBytes, defaultCacheBytes)) }()
	history, prefix, result := loaded.events, command.ID+"/", HandleResult{Version: -1}
	for i := range slices.Backward(history) {
		if ordinal, found := strings.CutPrefix(history[i].ID, prefix); found && ordinal != "" && strings.Trim(ordinal, "0123456789") == "" {
			return HandleResult{history[i].Version, true}, nil, nil
		}
		result.Version = max(result.Version, history[i].Version)
	}
	if len(history) > 0 && history[0].Version > 0 && !command.AllowTruncated {
		return HandleResult{}, nil, &TruncatedError{Topic: s.topic, Key: s.key, Start: history[0].Version}
	}
	loaded.spare = lend(history, loaded.spare)
	decided, err := command.Decide(slices.Clip(loaded.spare))
	return result, appendCopies(nil, decided), err // They may share memory with the history, which the next command gets.
}
