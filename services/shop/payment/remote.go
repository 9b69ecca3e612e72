package payment

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/web"
)

// Remote returns the calls to the provider of a log.
func Remote(found *provider.Finder) Provider {
	return Provider{
		Charge: func(ctx context.Context, key string, p Request) (Outcome, error) {
			amount, exact := event.ToMinor(p.AmountMinor, p.Currency, p.MinorDigits)
			if !exact { // the currency has no such amount
				return Outcome{Kind: GivenUp, Code: CodeAmount}, nil
			}
			calls, _, err := found.Get(ctx)
			if err != nil {
				return Outcome{}, err
			}
			entry, err := calls.Charge(ctx, provider.Charge{Key: key, AmountMinor: amount, Currency: p.Currency, Method: p.Method})
			found.InvalidateOnError(err)
			if code := declineReason(err); code != "" {
				return Outcome{Kind: GivenUp, Code: code}, nil
			}
			if err != nil {
				return Outcome{}, err
			}
			switch {
			case entry.Status == provider.Charged && entry.Currency != "" && entry.Currency != p.Currency:
				return Outcome{Kind: GivenUp, Code: CodeAmount}, nil
			case entry.Status == provider.Charged:
				return Outcome{Kind: Charged, AmountMinor: entry.AmountMinor, Reference: entry.Reference}, nil
			case entry.Status == provider.Voided:
				return Outcome{Kind: Refused, Code: provider.Voided}, nil
			case entry.Status == provider.Declined:
				return Outcome{Kind: GivenUp, Code: entry.Code}, nil
			}
			return Outcome{}, fmt.Errorf("charge is %q: %w", entry.Status, framework.ErrUndecided)
		},
		Void: func(ctx context.Context, key string) (Outcome, error) {
			calls, _, err := found.Get(ctx)
			if err != nil {
				return Outcome{}, err
			}
			entry, err := calls.Void(ctx, key)
			found.InvalidateOnError(err)
			if err != nil {
				return Outcome{}, err
			}
			if entry.Status != provider.Voided || entry.RefundedMinor < entry.AmountMinor {
				return Outcome{}, fmt.Errorf("void is %q, %d of %d refunded: %w", entry.Status, entry.RefundedMinor, entry.AmountMinor, framework.ErrUndecided)
			}
			return Outcome{Kind: Voided, AmountMinor: entry.RefundedMinor, Reference: entry.Reference}, nil
		},
	}
}

// declineReason returns the code of a response that declines this charge permanently, "" for any other. Wrong
// credentials, a wrong address and too many requests do not concern the charge. Nor does a 409: a request with the same
// key is in progress, from another instance or one that timed out here.
func declineReason(err error) string {
	var problem *web.Problem
	if !errors.As(err, &problem) {
		return ""
	}
	switch problem.Status {
	case http.StatusConflict:
		if problem.Type != provider.TypeOtherCharge {
			return ""
		}
	case http.StatusBadRequest, http.StatusPaymentRequired, http.StatusGone, http.StatusUnprocessableEntity:
	default:
		return ""
	}
	return fmt.Sprintf("http_%d", problem.Status)
}
