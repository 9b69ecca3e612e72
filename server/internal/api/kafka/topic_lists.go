package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// metadataTimeout bounds how long a client waits for the metadata of a node that has just started.
const metadataTimeout = 2 * time.Second

// awaitMetadata waits for the metadata, which a node that has just started may not have yet.
func (r *request) awaitMetadata() error {
	ctx, cancel := context.WithTimeout(r.ctx, r.broker().Stretch(metadataTimeout))
	defer cancel()
	return r.broker().Metadata().CheckCaughtUp(ctx)
}

// checkTopicList returns an error for a request for all topics while this node may lack some. Clients keep such a
// list for minutes, and most responses have no place for an error that concerns all of it. So the error closes the
// connection, and the client asks again or asks another node.
func (r *request) checkTopicList(in kmsg.Request) error {
	if !asksForAllTopics(in) {
		return nil
	}
	return r.awaitMetadata()
}

func asksForAllTopics(request kmsg.Request) bool {
	switch in := request.(type) {
	case *kmsg.MetadataRequest:
		return in.Topics == nil || in.Version == 0 && len(in.Topics) == 0
	case *kmsg.DescribeTopicPartitionsRequest:
		return len(in.Topics) == 0
	case *kmsg.DescribeLogDirsRequest:
		return in.Topics == nil
	case *kmsg.ElectLeadersRequest:
		return in.Topics == nil
	case *kmsg.ListConfigResourcesRequest:
		return true
	}
	return false
}
