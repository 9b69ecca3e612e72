package broker

import (
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// A ConflictError says that an append found its stream at another version than it expected. It wraps ErrVersionConflict.
type ConflictError = streams.ConflictError

// MaxUnseen bounds ConflictError.Unseen.
const MaxUnseen = streams.MaxUnseen

// offsetRange returns an ErrOffsetOutOfRange that names the range.
func offsetRange(offset, start, end record.Offset) error {
	return fmt.Errorf("offset %d out of range %d to %d: %w", offset, start, end, apierr.ErrOffsetOutOfRange)
}
