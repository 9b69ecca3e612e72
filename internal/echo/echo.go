// Package echo has what a client and a node agree on to spare a reader the fetch of its own process's appends.
//
// A reader has a random id, which it gives as the version of its software in ApiVersions, since Kafka libraries offer
// no field of a Fetch. An append may name that reader. If the reader's fetch is waiting right before the new
// records, the leader lets it go on waiting and says so in the response to the append. The client then passes
// its own copy of the records to the reader, which is an echo.
//
// An echo only delays a fetch, by MaxDelay at most. The fetch still returns all records, so a lost response loses none.
package echo

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"time"
)

const (
	// Tag is a tagged field of a partition with an expected version. In a Produce request it has a Reader as an
	// int64. In the response it asks for an echo, and has the leader epoch of the stored batch as an int32.
	Tag = 21336
	// Software is the name in ApiVersions whose version is a Reader.
	Software = "stela-reader"
	// MaxDelay is how long a fetch may go on waiting after its first echo.
	MaxDelay = time.Second
)

// A Reader identifies one reader. 0 stands for none.
type Reader int64

// NewReader returns an id that other clients cannot guess.
func NewReader() Reader { return Reader(1 + rand.Int64N(math.MaxInt64)) }

// Version returns the version that goes with Software.
func (r Reader) Version() string { return fmt.Sprintf("%016x", int64(r)) }

// ReaderOf returns the reader that an ApiVersions request names, or 0.
func ReaderOf(software, version string) Reader {
	id, err := strconv.ParseInt(version, 16, 64)
	if software != Software || err != nil {
		return 0
	}
	return Reader(id)
}
