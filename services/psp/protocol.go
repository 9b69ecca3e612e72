package psp

import (
	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/provider"
	"github.com/stela-db/stela/services/web"
)

type (
	// Charge is [provider.Charge].
	Charge = provider.Charge
	// Client is [provider.Client].
	Client = provider.Client
	// Entry is [provider.Entry].
	Entry = provider.Entry
	// Ledger is [provider.Ledger].
	Ledger = provider.Ledger
	// Status is [provider.Status].
	Status = provider.Status
)

// The constants of the protocol.
const (
	Charged         = provider.Charged
	Declined        = provider.Declined
	Voided          = provider.Voided
	Pending         = provider.Pending
	TypeOtherCharge = provider.TypeOtherCharge
)

// NewClient is provider.NewClient.
func NewClient(address string, dial web.Dial, security ...client.Security) *Client {
	return provider.NewClient(address, dial, security...)
}
