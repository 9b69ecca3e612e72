package kafka

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

func alteredShareOffsets(_ *request, in *kmsg.AlterShareGroupOffsetsRequest, out *kmsg.AlterShareGroupOffsetsResponse) []access.Change {
	if isRefusal(out.ErrorCode) {
		return nil
	}
	results := codes[topicPartition]{}
	for i := range out.Topics {
		for _, p := range out.Topics[i].Partitions {
			results[topicPartition{out.Topics[i].Topic, p.Partition}] = p.ErrorCode
		}
	}
	var changes []access.Change
	for i := range in.Topics {
		for _, p := range in.Topics[i].Partitions {
			changes = append(changes, access.Change{
				Operation: access.Alter, Resource: access.Resource{Type: access.Group, Name: in.GroupID},
				Error:   cmp.Or(codeName(out.ErrorCode), results.of(topicPartition{in.Topics[i].Topic, p.Partition})),
				Details: map[string]any{"offsetOf": in.Topics[i].Topic, "partition": p.Partition, "offset": p.StartOffset},
			})
		}
	}
	return changes
}

func deletedShareOffsets(_ *request, in *kmsg.DeleteShareGroupOffsetsRequest, out *kmsg.DeleteShareGroupOffsetsResponse) []access.Change {
	if isRefusal(out.ErrorCode) {
		return nil
	}
	results := codes[string]{}
	for i := range out.Topics {
		results[out.Topics[i].Topic] = out.Topics[i].ErrorCode
	}
	var changes []access.Change
	for i := range in.Topics {
		changes = append(changes, access.Change{
			Operation: access.Delete, Resource: access.Resource{Type: access.Group, Name: in.GroupID},
			Error: cmp.Or(codeName(out.ErrorCode), results.of(in.Topics[i].Topic)), Details: map[string]any{"offsetOf": in.Topics[i].Topic},
		})
	}
	return changes
}
