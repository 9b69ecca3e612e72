// Package event has the contracts between the order services: the events that they exchange, their topics, and the encoding of an event
// as a record.
//
// It has types, JSON, identifiers and money. It does no I/O, has no business rules and imports nothing of this module, so that any
// program can use it to read the topics.
//
// An event is a record whose headers are a CloudEvent 1.0 in binary mode and whose value is JSON. The key is the stream, an order's id
// or a warehouse's name:
//
//	ce_specversion    1.0
//	ce_id             UUIDv5 of (service, id of the cause, ordinal): the same each time the
//	                  decision is taken, so that duplicates are recognized
//	ce_type           order.placed, ...
//	ce_source         /services/order: the writer; each topic has one
//	ce_subject        the stream
//	ce_time           RFC 3339 in UTC, set once by the writer; the only clock that a fold may use
//	ce_correlationid  id of the command that started everything about an order
//	ce_causationid    id of the event that caused this one
//	ce_causationorigin
//	                  "command", or a hash of the cause's topic and key: tells apart causes with
//	                  the same id; missing in outcomes of calls and in events of older releases
//	ce_causationdigest
//	                  a hash of the cause's type and data, on the first record of a decision
//	ce_traceparent    W3C trace context, passed on
//	content-type      application/json
//
// Money is an integer in minor units (cents) with an ISO 4217 currency. Events have no floats and no values with several encodings.
//
// A record that another program wrote to one of the topics is foreign: Decode sets StoredEvent.Foreign and leaves the value to the
// caller. The meaning of a type never changes for old readers; such a change needs a new type name. Old records stay readable.
package event
