package psp

import (
	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/provider"
	"github.com/stela-db/stela/services/web"
)

// The types of the protocol, which package provider describes.
type (
	Charge = provider.Charge
	Client = provider.Client
	Entry  = provider.Entry
	Ledger = provider.Ledger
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
