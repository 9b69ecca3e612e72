package event

import (
	"crypto/sha1"
	"regexp"
	"strconv"

	"github.com/google/uuid"
)

// namespace is the UUIDv5 namespace of event ids: "stela:services" in the URL namespace.
var namespace = uuid.NewSHA1(uuid.NameSpaceURL, []byte("stela:services"))

// ID returns the id of the ordinal-th event that a service appends because of a cause. It is the same each time the
// decision is taken, by any instance.
func ID(service, cause string, ordinal int) string {
	return derive(service, cause, strconv.Itoa(ordinal))
}

// StepID returns the id of an event that records the outcome of an external call. Each step happens at most once per
// stream.
func StepID(service, step, stream string) string { return derive(service, step, stream) }

// ExternalID returns the id of a record without one, derived from its position in the log.
func ExternalID(topic string, partition int32, offset int64) string {
	return derive(topic, strconv.Itoa(int(partition)), strconv.FormatInt(offset, 10))
}

// OrderID returns the order id for a customer's request with this idempotency key.
func OrderID(customer, idempotencyKey string) string {
	return derive("order-id", customer, idempotencyKey)
}

// derive hashes the parts with their lengths, so that different lists have different hashes.
func derive(parts ...string) string {
	name := append(make([]byte, 0, 256), namespace[:]...)
	for _, part := range parts {
		name = strconv.AppendInt(name, int64(len(part)), 10)
		name = append(name, ':')
		name = append(name, part...)
	}
	// This is uuid.NewSHA1 without its allocations.
	sum := sha1.Sum(name)
	sum[6], sum[8] = sum[6]&0x0f|0x50, sum[8]&0x3f|0x80
	return uuid.UUID(sum[:16]).String()
}

var orderID = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// IsOrderID reports whether text is a valid order id.
func IsOrderID(text string) bool { return orderID.MatchString(text) }
