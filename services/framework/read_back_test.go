package framework

import (
	"errors"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client/personal"
)

type (
	payer struct{ Name string }
	payee struct{ Name string }
	mixed struct {
		payer
		payee
		Wei     big.Int
		At      time.Time
		List    []string `json:",omitempty"`
		Any     any
		Err     error
		Skipped int `json:"-"`
	}
)

func TestEventsReadBackAsWritten(t *testing.T) {
	c := NewEntity[int]("c")
	Event(c, "mixed", func(*int, mixed) {})
	for want, e := range map[string]mixed{
		`"Wei":700`:          {Wei: *big.NewInt(700), At: time.Now(), List: []string{}, Skipped: 1},
		`{"B":1,"A":2}`:      {Any: struct{ B, A int }{1, 2}},
		"Any would not":      {Any: 1<<60 + 1},
		"List would not":     {List: []string{"\xff"}},
		"payee.Name would":   {payee: payee{"ambiguous"}},
		"mixed would not re": {Err: errors.New("no JSON")},
	} {
		for _, keys := range []*personal.Keys{nil, personal.NewTestKeys()} {
			var got string
			if stored, err := c.storedEvent(t.Context(), keys, "a", e); err != nil {
				got = err.Error()
			} else {
				got = string(stored.(*encoded).data)
			}
			if !strings.Contains(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
}
