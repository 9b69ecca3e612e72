package registry

import (
	"fmt"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A Caller is the client of a request.
type Caller interface {
	Allows(access.Operation, access.Resource) bool
	// AllowsThrough is Allows, but also accepts an ACL for the other resource unless one denies the first.
	AllowsThrough(o access.Operation, resource, other access.Resource) bool
	// Check is Allows with an error, and records a denial in the audit log.
	Check(access.Operation, access.Resource) error
	// Changed records a change in the audit log.
	Changed(o access.Operation, resource access.Resource, details map[string]any, err error)
}

// A permission is an operation on a resource. As an error, it is what the caller lacks. Only reportDenial passes that
// to the audit log, because a request may first be decided on an old state.
type permission struct {
	operation access.Operation
	resource  access.Resource
}

func (p permission) Error() string { return fmt.Sprintf("may not %s %s", p.operation, p.resource) }

// A hiddenPermission is what the caller lacks to read a schema by its id. Only the audit log may name the topic.
type hiddenPermission struct{ permission }

func (h hiddenPermission) Unwrap() error { return h.permission }

// administration covers the global settings and imports, which affect the ids of all subjects.
var administration = permission{access.Alter, access.TheCluster}

func onTopic(o access.Operation, topic string) permission {
	return permission{o, access.Resource{Type: access.Topic, Name: topic}}
}

// onSubject returns the permission for a subject, which is that for its topic.
func onSubject(o access.Operation, subject string) permission {
	return onTopic(o, schemas.TopicOf(subject))
}

// onSettings returns the permission to change the settings that the path names.
func (q *Request) onSettings() permission {
	if q.subject() == "" {
		return administration
	}
	return onSubject(access.AlterConfigs, q.subject())
}

// These admit a request by its path alone.

func anyone(*Request) error          { return nil }
func readers(q *Request) error       { return q.requireRead(q.subject()) }
func writers(q *Request) error       { return q.require(onSubject(access.Write, q.subject())) }
func deleters(q *Request) error      { return q.require(onSubject(access.Delete, q.subject())) }
func configEditors(q *Request) error { return q.require(q.onSettings()) }

func configReaders(q *Request) error {
	if q.subject() == "" || q.has(onSubject(access.DescribeConfigs, q.subject())) {
		return nil
	}
	return readers(q)
}

// has also accepts the same operation on the registry's own topic, which stands for all subjects.
func (q *Request) has(p permission) bool {
	if p.resource.Type != access.Topic {
		return q.Caller.Allows(p.operation, p.resource)
	}
	return q.Caller.AllowsThrough(p.operation, p.resource, access.Resource{Type: access.Topic, Name: schemas.Topic})
}

func (q *Request) require(p permission) error {
	if q.has(p) {
		return nil
	}
	return p
}

// mayRead includes producers, whose serializers look up schemas.
func (q *Request) mayRead(subject string) bool {
	return q.has(onSubject(access.Read, subject)) || q.has(onSubject(access.Write, subject))
}

func (q *Request) requireRead(subject string) error {
	if q.mayRead(subject) {
		return nil
	}
	return onSubject(access.Read, subject)
}

// readable returns the versions in the subjects that the caller may read.
func (q *Request) readable(versions []*version) []*version {
	return filter(versions, func(v *version) bool { return q.mayRead(v.subject) })
}
