// Package kafka serves Kafka's wire protocol over TCP.
//
// It decodes requests, calls the broker, and encodes responses and error codes. It does not know how data is stored or
// replicated. apiTable in api_keys.go lists the API keys that are served, and ApiVersions reports it;
// docs/reference/kafka.md lists what is missing. Each API key has a file of its own, named after it.
//
// A request and its response on the wire, in big-endian order:
//
//	size         int32, without this field              size         int32
//	key          int16                                  correlation  int32
//	version      int16                                  tags         flexible versions, never for ApiVersions
//	correlation  int32                                  body
//	client id    int16 length and text, or -1
//	tags         flexible versions
//	body
//
// Clients are not trusted. No memory is allocated by a length that a client has sent before it was compared with the
// bytes that are there: Produce and Fetch have decoders of their own, and all other requests are checked against a
// schema (schemas.go, validate.go) before kmsg decodes them. All requests that are being handled share a budget of
// memory, and so do all large responses. limits.go bounds number, size and time. slow_readers.go disconnects the slowest reader
// when there is no memory left for a fetch. An idle connection keeps a read buffer of 4 KiB.
//
// A connection gets its responses in the order of its requests. Its Produce requests are handled concurrently, up to a
// limit, and reach the broker in order. Any other request waits until all earlier ones are answered, and later ones wait
// for it, as in Kafka.
//
// A Server may be used from any goroutine. A connection has a reader, a writer once it produces, and a goroutine for
// each other request while it is handled. Close ends all of them.
//
// A malformed request closes its connection, with a log line whose rate is limited, and does not affect other
// connections. errors.go maps the broker's errors to error codes.
package kafka
