package kafka

import (
	"encoding/binary"
	"strings"
	"testing"
)

func TestLogNamesTheLimitOfALargeRequest(t *testing.T) {
	for _, test := range []struct {
		key  uint16
		size uint32
		want string
	}{
		{uint16(keyProduce), 240e6, "request of 240000000 bytes exceeds the limit of 134217728 bytes"},
		{3, 11e6, "metadata request of 11000000 bytes exceeds the limit of 10485760 bytes"},
	} {
		dial, logged := start(t, Limits{})
		conn := dial()
		request := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(nil, test.size), test.key)
		_, _ = conn.Write(append(request, 0, 7, 0, 0, 0, 1, 0, 0)) // The node may close the connection first.
		checkClosed(t, test.want, conn)
		if said := logged.String(); !strings.Contains(said, test.want) || strings.Contains(said, "malformed") {
			t.Errorf("want %q in the log:\n%s", test.want, said)
		}
	}
}
