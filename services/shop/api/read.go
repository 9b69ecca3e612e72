package api

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/web"
)

// MaxWait is the longest time that a read may wait for a token or a status.
const MaxWait = 30 * time.Second

// A Token is a position in the log that a view must have reached; see FormatToken.
type Token struct {
	Topic     string
	Partition int32
	Offset    int64
}

// FormatToken formats a token as topic:partition:offset. Callers must not depend on the format.
func FormatToken(t Token) string { return fmt.Sprintf("%s:%d:%d", t.Topic, t.Partition, t.Offset) }

// ParseToken parses the format of FormatToken, with or without the mark of a history.
func ParseToken(text string) (Token, error) {
	unmarked, _ := history.Cut(text)
	parts := strings.Split(unmarked, ":")
	if len(parts) != 3 {
		return Token{}, fmt.Errorf("consistency token %.80q is invalid", text)
	}
	partition, err := strconv.ParseInt(parts[1], 10, 32)
	offset, err2 := strconv.ParseInt(parts[2], 10, 64)
	if err != nil || err2 != nil || partition < 0 || offset < 0 || event.Writer(parts[0]) == "" {
		return Token{}, fmt.Errorf("consistency token %.80q is invalid", text)
	}
	return Token{Topic: parts[0], Partition: int32(partition), Offset: offset}, nil
}

// ErasedProblem is the response about an order whose events were erased.
func ErasedProblem(id string) error {
	return web.NewProblem(http.StatusGone, "order %q was erased", id)
}

// A Position is the position of an order's event in another stream.
type Position struct {
	Topic   string `json:"topic"`
	Stream  string `json:"stream"`
	Version int64  `json:"version"`
}
