package meta

import "errors"

// The reasons why a request is rejected. The servers for Kafka and HTTP map each to a code of their protocol; the numbers in
// brackets are Kafka's error codes. They are wrapped with details, and the text may be shown to clients.
var (
	// ErrTopicExists says that there is a topic of this name (36).
	ErrTopicExists = errors.New("topic exists")
	// ErrInvalidTopic says that the name is not allowed for a topic (17).
	ErrInvalidTopic = errors.New("invalid topic name")
	// ErrInvalidPartitions says that the number of partitions is not allowed (37).
	ErrInvalidPartitions = errors.New("invalid number of partitions")
	// ErrInvalidReplicationFactor says that the replication factor is not allowed (38).
	ErrInvalidReplicationFactor = errors.New("invalid replication factor")
	// ErrInvalidReplicaAssignment says that a manual assignment of replicas is inconsistent (39).
	ErrInvalidReplicaAssignment = errors.New("invalid replica assignment")
	// ErrInvalidConfig says that there is no config of this name, or that its value is not allowed (40).
	ErrInvalidConfig = errors.New("invalid config")
	// ErrInvalidRequest says that the request contradicts itself (42).
	ErrInvalidRequest = errors.New("invalid request")
	// ErrPolicyViolation says that a limit or rule of this cluster forbids it (44).
	ErrPolicyViolation = errors.New("policy violation")
	// ErrNewerRelease says that a newer release wrote data that this one cannot read.
	ErrNewerRelease = errors.New("start the newer release that the other nodes run")
	// ErrUnknownTopic says that no topic has this name (3).
	ErrUnknownTopic = errors.New("unknown topic")
	// ErrUnknownTopicID says that no topic has this id (100).
	ErrUnknownTopicID = errors.New("unknown topic id")
	// ErrDeletionDisabled says that topics may not be deleted (73).
	ErrDeletionDisabled = errors.New("deletion of topics is disabled")
	// ErrUnknownBroker says that no broker has this number (the code depends on the request).
	ErrUnknownBroker = errors.New("unknown broker")
)

// Sentinels returns all errors of this package that have an error code. The order never changes, since nodes send each
// other errors as indexes into it.
func Sentinels() []error {
	return []error{
		ErrTopicExists, ErrInvalidTopic, ErrInvalidPartitions, ErrInvalidReplicationFactor, ErrInvalidReplicaAssignment,
		ErrInvalidConfig, ErrInvalidRequest, ErrPolicyViolation, ErrUnknownTopic, ErrUnknownTopicID, ErrUnknownBroker,
		ErrDeletionDisabled,
	}
}
