// Package httpapi is the HTTP server of a node: it reads and writes streams of events and plain records, administers topics and
// groups, and serves health, metrics and information for operators. openapi.yaml specifies its routes and bodies; the server returns it at /openapi.yaml.
//
// Each resource has a handler type that adds its own routes, and files whose names start with that of the resource, such as
// streams.go and stream_read.go. handlers.go lists the handlers, and the parts that they share.
//
// The package handles HTTP and JSON and calls the broker. It does not know the log, replication or Kafka's protocol.
// Events are stored as Kafka records with CloudEvents headers, so that any Kafka client can read them.
//
// An append that returns 201 or 200 is on the disks of a majority of the nodes. 503 means that it had no effect. 504
// means that its outcome is unknown; the client may send the same request with the same event ids again. Every error is a
// problem document (RFC 9457), whose type is stable and listed in openapi.yaml.
//
// Everything that clients send is bounded: the headers of a request by maxHeaderBytes, its body by Config.MaxBodyBytes,
// and the bodies of all requests together by Config.MaxBytesInFlight. The same limit applies separately to the responses;
// see response_memory.go. A read that waits for a version holds no memory.
//
// New, Serve and Close are called once each; Close may be called from any goroutine.
package httpapi
