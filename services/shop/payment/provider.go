package payment

import (
	"context"
	"net/http"

	"github.com/stela-db/stela/services/web"
)

// A Request is a call to the provider: a charge, or a void, which has no amount, currency or method.
type Request struct {
	Order       string `json:"order,omitempty"` // the provider's key
	Void        bool   `json:"void,omitempty"`
	Captured    bool   `json:"captured,omitempty"` // the void has money to give back
	AmountMinor int64  `json:"amountMinor,omitempty"`
	Currency    string `json:"currency,omitempty"`
	Method      string `json:"method,omitempty"`
	MinorDigits *int   `json:"minorDigits,omitempty"` // as in payment.requested
}

// An Outcome is what a call has achieved.
type Outcome struct {
	Kind Kind `json:"kind"`
	// AmountMinor is what was charged or refunded, in minor units according to ISO 4217.
	AmountMinor int64  `json:"amountMinor,omitempty"`
	Reference   string `json:"reference,omitempty"`
	Code        string `json:"code,omitempty"` // of Refused and GivenUp
}

// A Kind is a kind of Outcome.
type Kind string

const (
	// Charged says that the provider has charged, now or earlier.
	Charged Kind = "charged"
	// Refused says that the provider has not charged and never will.
	Refused Kind = "refused"
	// GivenUp says that the provider declined, or charged another amount, and may have charged or still charge: the
	// payment is declined and voided.
	GivenUp Kind = "given-up"
	// Voided says that the provider refunded the amount (0: it had not charged) and will not charge this key any more.
	Voided Kind = "voided"
)

// A Provider charges and voids. Calls are idempotent by key. After an error the outcome is unknown.
type Provider struct {
	Charge func(ctx context.Context, key string, r Request) (Outcome, error) // Charged, Refused or GivenUp
	Void   func(ctx context.Context, key string) (Outcome, error)            // Voided
}

// send uses the order's id in place of the call's key, because a void has to find the charge.
func (p Provider) send(ctx context.Context, _ string, r Request) (Outcome, error) {
	if !r.Void {
		return p.Charge(ctx, r.Order, r)
	}
	outcome, err := p.Void(ctx, r.Order)
	if err == nil && r.Captured && outcome.AmountMinor == 0 {
		// The error keeps the call pending until the provider finds the charge. Its status says that the provider is up.
		return Outcome{}, web.NewProblem(http.StatusNotFound, "order %s: the provider refunded nothing and does not know the charge", r.Order)
	}
	return outcome, err
}
