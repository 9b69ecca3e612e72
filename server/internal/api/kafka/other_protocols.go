package kafka

import (
	"encoding/binary"
	"fmt"
	"net"
	"slices"
)

// describeNonKafka recognizes clients of other protocols by their first four bytes, which were read as a
// size.
func describeNonKafka(size uint32) string {
	switch {
	case size>>16 == 0x1603:
		return " (a TLS hello: this listener speaks plaintext)"
	case isHTTP(size):
		return " (an HTTP request: this listener speaks Kafka's protocol)"
	}
	return ""
}

func isHTTP(size uint32) bool {
	return slices.Contains([]string{"GET ", "POST", "PUT ", "HEAD", "DELE", "PATC"}, string(binary.BigEndian.AppendUint32(nil, size)))
}

// rejectHTTP tells an HTTP client that it has the wrong port. It could not tell a connection that is just closed
// from one that needs TLS. With status 503, a client goes on to its other addresses.
func (c *connection) rejectHTTP() {
	const problem = `{"type":"urn:stela:problem:kafka-port","title":"this is a Kafka port","status":503,` +
		`"detail":"send HTTP requests to the node's HTTP port, by default 9644"}` + "\n"
	response := fmt.Appendf(nil, "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\n"+
		"Content-Type: application/problem+json\r\nContent-Length: %d\r\n\r\n%s", len(problem), problem)
	_ = c.write(net.Buffers{response}, len(response)) // The connection is closed in any case.
}
