// Package provider is the payment provider as its callers see it: the protocol, a client, and the
// registration in the log through which they find it. Package psp is the provider itself.
//
// This package is part of Stela's implementation, and its API may change in any release.
package provider

// Statuses of an entry.
const (
	Charged  = "charged"
	Declined = "declined"
	Voided   = "voided"
	Pending  = "pending"
)

// TypeOtherCharge is the problem type of a 409 whose key was used for another charge. Any other 409 says that a request
// with the same key is in progress.
const TypeOtherCharge = "urn:stela:psp:other-charge"

// An Entry is the ledger entry of one key.
type Entry struct {
	Key              string `json:"key"`
	Status           string `json:"status"` // charged, declined, voided, pending
	Code             string `json:"code,omitempty"`
	AmountMinor      int64  `json:"amountMinor"` // charged, also if it was refunded
	RefundedMinor    int64  `json:"refundedMinor"`
	Currency         string `json:"currency,omitempty"`
	Reference        string `json:"reference"`
	RequestedMinor   int64  `json:"askedMinor,omitempty"` // the requested amount, if another one was charged
	PendingResponses int    `json:"answers,omitempty"`    // sent while the charge was pending

	// The provider's clock when it moved the money, in milliseconds since 1970. They are 0 if it moved
	// none, and in the entries of a release that noted no times.
	ChargedAtMs  int64 `json:"chargedAtMs,omitempty"`
	RefundedAtMs int64 `json:"refundedAtMs,omitempty"`
}

// A Charge is a request to charge an amount.
type Charge struct {
	Key         string `json:"key"`
	AmountMinor int64  `json:"amountMinor"`
	Currency    string `json:"currency"`
	Method      string `json:"method,omitempty"`
}

// A Ledger is a page of entries ordered by key, with the totals of all.
type Ledger struct {
	ChargedMinor  int64   `json:"chargedMinor"`
	RefundedMinor int64   `json:"refundedMinor"`
	Count         int     `json:"count"`
	Entries       []Entry `json:"entries"`
	Next          string  `json:"next,omitempty"` // pass it as after to get the next page
}
