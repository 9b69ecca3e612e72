package payment

import "context"

// A Request is a call to the provider: a charge, or a void, which has no other fields.
type Request struct {
	Void        bool   `json:"void,omitempty"`
	AmountMinor int64  `json:"amountMinor,omitempty"`
	Currency    string `json:"currency,omitempty"`
	Method      string `json:"method,omitempty"`
	MinorDigits *int   `json:"minorDigits,omitempty"` // as in payment.requested
}

// An Outcome is what a call has achieved: Charged, Refused, GivenUp or Voided.
type Outcome any

type (
	// Charged says that the provider has charged, now or earlier. Amounts of outcomes are in minor units according to
	// ISO 4217.
	Charged struct {
		AmountMinor int64
		Reference   string
	}
	// Refused says that the provider has not charged and never will.
	Refused struct{ Code string }
	// GivenUp says that the provider declined, or charged another amount, and may have charged or still charge: the
	// payment is declined and voided.
	GivenUp struct{ Code string }
	// Voided says that the provider refunded AmountMinor (0: it had not charged) and will not charge this key any more.
	Voided struct {
		AmountMinor int64
		Reference   string
	}
)

// A Provider charges and voids. Calls are idempotent by key. After an error the outcome is unknown.
type Provider struct {
	Charge func(ctx context.Context, key string, r Request) (Outcome, error) // Charged, Refused or GivenUp
	Void   func(ctx context.Context, key string) (Outcome, error)            // Voided
}

func (p Provider) send(ctx context.Context, key string, r Request) (Outcome, error) {
	if r.Void {
		return p.Void(ctx, key)
	}
	return p.Charge(ctx, key, r)
}
