package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"
)

var errOldClient = errors.New("the protocol version is too old; upgrade the client, or raise the Kafka version in its settings")

// rejectOldClient returns the error for a request that is older than the served versions. The client
// sees only a disconnect, so the error names it for the node's log.
func (c *connection) rejectOldClient(a *api, h header) error {
	const idAt, maxIDBytes = headerBytes + 2, 100
	var id []byte
	if start, _ := c.reader.peek(min(c.reader.remaining, idAt+maxIDBytes)); len(start) >= idAt {
		length := int(int16(binary.BigEndian.Uint16(start[headerBytes:])))
		id = start[idAt:min(idAt+max(length, 0), len(start))]
	}
	return fmt.Errorf("%s version %d from client %q: %w", a.name, h.version, id, errOldClient)
}
