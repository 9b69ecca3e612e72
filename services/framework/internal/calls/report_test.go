package calls

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stela-db/stela/services/web"
)

func TestTextOfANote(t *testing.T) {
	for _, test := range []struct {
		err       error
		isPrivate bool
		want      string
	}{
		{errors.New(`Post "https://me:secret@pay.example/v1/charge?key=secret": EOF`), false, `Post "https://pay.example/v1/charge": EOF`},
		{errors.New(strings.Repeat("ä", 400)), false, strings.Repeat("ä", 248) + "…"},
		{fmt.Errorf("mail to ada@example.com: %w", syscall.ECONNREFUSED), true, "connection refused"},
		{web.NewProblem(502, "no route to ada@example.com"), true, "http 502"},
		{errors.New("550 unknown user ada@example.com"), true, "an error that may quote personal values; the service's log has it"},
	} {
		if got := text(test.err, test.isPrivate); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
