package access

import (
	"fmt"
	"strings"
)

// ResourceType is what an ACL is about, with Kafka's numbers.
type ResourceType int8

// The types of resources.
const (
	AnyResource     ResourceType = 1 // of filters only
	Topic           ResourceType = 2
	Group           ResourceType = 3
	Cluster         ResourceType = 4
	TransactionalID ResourceType = 5
	DelegationToken ResourceType = 6
	User            ResourceType = 7
)

// ClusterName is the name of the only resource of type Cluster.
const ClusterName = "kafka-cluster"

// Operation is what somebody wants to do, with Kafka's numbers.
type Operation int8

// The operations.
const (
	AnyOperation    Operation = 1 // of filters only
	All             Operation = 2
	Read            Operation = 3
	Write           Operation = 4
	Create          Operation = 5
	Delete          Operation = 6
	Alter           Operation = 7
	Describe        Operation = 8
	ClusterAction   Operation = 9
	DescribeConfigs Operation = 10
	AlterConfigs    Operation = 11
	IdempotentWrite Operation = 12
	CreateTokens    Operation = 13
	DescribeTokens  Operation = 14
	TwoPhaseCommit  Operation = 15
)

// PatternType is how the name of an ACL's resource is meant, with Kafka's numbers.
type PatternType int8

// The types of patterns. A literal name of * means all.
const (
	AnyPattern   PatternType = 1 // of filters only
	MatchPattern PatternType = 2 // of filters only: whatever applies to a resource of this name
	Literal      PatternType = 3
	Prefixed     PatternType = 4
)

// Permission says what an ACL does, with Kafka's numbers.
type Permission int8

// The permissions.
const (
	AnyPermission Permission = 1 // of filters only
	Deny          Permission = 2
	Allow         Permission = 3
)

// The names are those of Kafka's tools, by number.
var (
	resourceNames   = []string{"Unknown", "Any", "Topic", "Group", "Cluster", "TransactionalId", "DelegationToken", "User"}
	operationNames  = []string{"Unknown", "Any", "All", "Read", "Write", "Create", "Delete", "Alter", "Describe", "ClusterAction", "DescribeConfigs", "AlterConfigs", "IdempotentWrite", "CreateTokens", "DescribeTokens", "TwoPhaseCommit"}
	patternNames    = []string{"Unknown", "Any", "Match", "Literal", "Prefixed"}
	permissionNames = []string{"Unknown", "Any", "Deny", "Allow"}
)

func (t ResourceType) String() string { return nameOf(resourceNames, int(t)) }
func (o Operation) String() string    { return nameOf(operationNames, int(o)) }
func (t PatternType) String() string  { return nameOf(patternNames, int(t)) }
func (p Permission) String() string   { return nameOf(permissionNames, int(p)) }

func nameOf(names []string, n int) string {
	if n < 0 || n >= len(names) {
		return names[0]
	}
	return names[n]
}

// ParseResourceType is the inverse of String, whatever the case.
func ParseResourceType(name string) (ResourceType, error) {
	n, err := parseName("resource type", resourceNames, name)
	return ResourceType(n), err
}

// ParseOperation is the inverse of String, whatever the case.
func ParseOperation(name string) (Operation, error) {
	n, err := parseName("operation", operationNames, name)
	return Operation(n), err
}

func parseName(what string, names []string, name string) (int, error) {
	for n, known := range names {
		if n > 1 && strings.EqualFold(known, strings.ReplaceAll(name, "-", "")) {
			return n, nil
		}
	}
	return 0, fmt.Errorf("unknown %s %q: use one of %s", what, name, strings.Join(names[2:], ", "))
}

// A Resource is one thing that there is, or could be.
type Resource struct {
	Type ResourceType
	Name string
}

// TheCluster is the resource of all that concerns no topic, group or other resource in particular.
var TheCluster = Resource{Cluster, ClusterName}

func (r Resource) isAuditLog() bool { return r.Type == Topic && r.Name == AuditTopic }

func (r Resource) String() string {
	if r.Type == Cluster {
		return "the cluster"
	}
	return fmt.Sprintf("%s %q", r.Type, r.Name)
}

// operations are those that make sense for each type of resource.
var operations = map[ResourceType][]Operation{
	Topic:           {Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs},
	Group:           {Read, Delete, Describe, DescribeConfigs, AlterConfigs},
	Cluster:         {Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite},
	TransactionalID: {Write, Describe, TwoPhaseCommit},
	DelegationToken: {Describe},
	User:            {CreateTokens, DescribeTokens},
}

// Operations returns the operations that make sense for a type of resource.
func Operations(t ResourceType) []Operation { return operations[t] }

// implied says which operations allow an operation beside itself and All.
var implied = map[Operation][]Operation{
	Describe:        {Read, Write, Delete, Alter},
	DescribeConfigs: {AlterConfigs},
}
