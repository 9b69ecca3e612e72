// Package access says who clients are and what they may do.
//
// Kafka's front, HTTP and the order services ask an Authorizer the same question: may this principal, from this host, perform this
// operation on this resource? The rules are Kafka's ACLs. Rules holds them with the users' credentials; it is part of the cluster's
// metadata and so the same on every node. An Authenticator finds out who a client is: by SCRAM, PLAIN or OAUTHBEARER, or by its
// certificate.
//
// Rules never change: Apply returns new ones. Whatever is exported here may be used from any goroutine, except that an Exchange
// belongs to one connection.
package access
