package event

import "encoding/json"

// OrderKeys is the topic with one key per customer, which encrypts the customer's addresses. It is
// not among Topics, because no service folds it.
const OrderKeys = "order-keys"

// IsEncrypted reports whether an order's address is encrypted with a key of the order's customer.
// Earlier gateways store any object, including one that imitates another customer's ciphertext.
func IsEncrypted(shipTo json.RawMessage, customer string) bool {
	var stored struct {
		Envelope struct{ Topic, Person string } `json:"$personal"`
	}
	return json.Unmarshal(shipTo, &stored) == nil && stored.Envelope.Topic == OrderKeys && stored.Envelope.Person == customer
}
