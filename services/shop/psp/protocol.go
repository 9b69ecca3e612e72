package psp

import (
	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/web"
)

type (
	// Charge is [provider.Charge].
	//
	// Deprecated: use [provider.Charge].
	Charge = provider.Charge
	// Client is [provider.Client].
	//
	// Deprecated: use [provider.Client].
	Client = provider.Client
	// Entry is [provider.Entry].
	//
	// Deprecated: use [provider.Entry].
	Entry = provider.Entry
	// Ledger is [provider.Ledger].
	//
	// Deprecated: use [provider.Ledger].
	Ledger = provider.Ledger
	// Status is [provider.Status].
	//
	// Deprecated: use [provider.Status].
	Status = provider.Status
)

// The constants of the protocol.
//
// Deprecated: use those of package provider.
const (
	Charged         = provider.Charged
	Declined        = provider.Declined
	Voided          = provider.Voided
	Pending         = provider.Pending
	TypeOtherCharge = provider.TypeOtherCharge
)

// NewClient is provider.NewClient.
//
// Deprecated: use [provider.NewClient].
func NewClient(address string, dial web.Dial, security ...client.Security) *provider.Client {
	return provider.NewClient(address, dial, security...)
}
