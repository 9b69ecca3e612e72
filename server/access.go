package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/api/kafka"
	"github.com/stela-db/stela/server/internal/security/access"
)

const (
	// Administrator is the super user of a node without the config super.users.
	Administrator = access.Administrator
	// AuditTopic is the topic of the audit log.
	AuditTopic = access.AuditTopic
)

// CheckACL rejects an ACL that no request could match, such as one for writing to a group. Like Kafka, a node would store it.
func CheckACL(acl kmsg.CreateACLsRequestCreation) error { return kafka.ACLOf(&acl).Check() }
