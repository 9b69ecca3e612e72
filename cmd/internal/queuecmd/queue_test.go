package queuecmd

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
)

func TestRedriveEnds(t *testing.T) {
	for name, test := range map[string]struct {
		letters   int64
		responses []client.Redriven
		limits    []int
		want      client.Redriven
	}{
		"after the letters of the start": {1500, []client.Redriven{{Returned: 990, Skipped: 10}, {Returned: 499, Lost: 1}}, []int{1000, 500}, client.Redriven{Returned: 1489, Skipped: 10, Lost: 1}},
		"when none is left":              {5, []client.Redriven{{Returned: 2}, {}}, []int{5, 3}, client.Redriven{Returned: 2}},
		"when all are postponed":         {5, []client.Redriven{{Returned: 2, Postponed: 3}, {Postponed: 3}}, []int{5, 3}, client.Redriven{Returned: 2, Postponed: 3}},
	} {
		c := &queueRedrive{Globals: &cli.Globals{Terminal: &cli.Terminal{Err: io.Discard}}, timeout: time.Minute}
		var limits []int
		got, err := c.redrive(t.Context(), func(_ context.Context, limit int) (client.Redriven, error) {
			if limits = append(limits, limit); len(limits) > len(test.responses) {
				return client.Redriven{}, errors.New("one request too many")
			}
			return test.responses[len(limits)-1], nil
		}, test.letters)
		if err != nil || got != test.want || !slices.Equal(limits, test.limits) {
			t.Errorf("%s: %+v after the limits %v, %v", name, got, limits, err)
		}
	}
}
