package delivery

import (
	"bytes"
	"testing"

	"github.com/stela-db/stela/server/internal/rows"
)

func TestCommandsOfEarlierReleasesLoseTheirReasons(t *testing.T) {
	command := func(reason string) []byte {
		body := rows.AppendString(rows.AppendBool(ID{7, "q"}.append(nil), true), appendNumbers(nil, 1, 1, 300, 0, 0, 1, 0))
		body = appendNumbers(body, 1, 200)
		body = rows.AppendString(appendNumbers(body, 201), appendNumbers(nil, 0, 1, 0, 0))
		body = rows.AppendString(appendNumbers(body, 202), rows.AppendString(appendNumbers(nil, 0, 1, 0, int64(Rejected), 0, 0, 0, 0, 0), reason))
		return rows.AppendString(appendNumbers(body, 400), cancelledRow)
	}
	if partition, got := WithoutReasons(command("550 ada@example.com")); partition != 7 || !bytes.Equal(got, command("")) {
		t.Errorf("got %q for partition %d", got, partition)
	}
	if _, got := WithoutReasons(command("")); got != nil {
		t.Errorf("a command without reasons became %q", got)
	}
}
