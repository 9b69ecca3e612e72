package retry

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestOutcomes(t *testing.T) {
	errBusy, errDenied, errStopped := errors.New("busy"), errors.New("denied"), errors.New("stopped")
	const forever = -1
	for name, test := range map[string]struct {
		limit    time.Duration
		fifth    error // the result of the fifth and later attempts; earlier ones are busy
		want     error
		attempts int
	}{
		"a success":                          {forever, nil, nil, 5},
		"a final error":                      {forever, errDenied, errDenied, 5},
		"the context ends, after many hours": {forever, errBusy, errStopped, 10},
		"a success within the limit":         {24 * time.Hour, nil, nil, 5},
		"a final error within the limit":     {24 * time.Hour, errDenied, errDenied, 5},
		"the context ends within the limit":  {24 * time.Hour, errBusy, errBusy, 10},
		"the limit is reached":               {150 * time.Minute, nil, errBusy, 3},
		"no time at all":                     {0, nil, errBusy, 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeoutCause(t.Context(), 570*time.Minute, errStopped)
				defer cancel()
				attempts := 0
				attempt := func() (bool, error) {
					if attempts++; attempts < 5 {
						return false, errBusy
					}
					return errors.Is(test.fifth, errDenied), test.fifth
				}
				var got error
				if test.limit == forever {
					got = Forever(ctx, time.Hour, attempt)
				} else {
					got = For(ctx, test.limit, time.Hour, attempt)
				}
				if got != test.want || attempts != test.attempts { //nolint:errorlint // Users must see the error without the library's text.
					t.Errorf("got %v after %d attempts, want %v after %d", got, attempts, test.want, test.attempts)
				}
			})
		})
	}
}
