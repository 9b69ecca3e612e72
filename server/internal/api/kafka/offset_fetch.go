package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/group"
)

// OffsetFetch (key 9), versions 1 to 10.
//
// Behaviour: returns committed offsets, and -1 without an error for a group, topic or partition that has
// none. With require stable, partitions of which a transaction has committed an offset get UNSTABLE_OFFSET_COMMIT until that ends.
//
// Versions: 2 can ask for all topics and has an error code for the whole group; 5 adds leader epochs; 6 is
// flexible; 8 can ask for many groups at once; 9 adds members of the newer group protocol, whose epoch must be right; 10 names topics by id.

func offsetFetch(r *request, in *kmsg.OffsetFetchRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.OffsetFetchResponse)
	const groupsVersion, groupErrorVersion = 8, 2
	if in.Version >= groupsVersion {
		first := firstTime[string]()
		for i := range in.Groups {
			if !first(in.Groups[i].Group) {
				continue
			}
			if out.Groups = append(out.Groups, fetchedGroup(r, &in.Groups[i], in.RequireStable)); r.responseMemory.err != nil {
				return nil
			}
		}
		return out
	}
	fetch := &group.OffsetFetch{Group: in.Group, All: in.Topics == nil, Stable: in.RequireStable}
	for i := range in.Topics {
		fetch.Topics = append(fetch.Topics, group.FetchTopic{Name: in.Topics[i].Topic, Partitions: in.Topics[i].Partitions})
	}
	results, err := fetchOffsets(r, fetch)
	code := r.recordCode(err, offsetFetchErrorCode(err))
	out.ErrorCode = code
	out.Topics = []kmsg.OffsetFetchResponseTopic{}
	if err != nil && in.Version < groupErrorVersion {
		results = noOffsets(fetch)
	}
	if !r.reserveResponse(offsetBytes(results)) {
		return nil
	}
	for i := range results {
		topic := kmsg.NewOffsetFetchResponseTopic()
		topic.Topic = results[i].Name
		for _, p := range results[i].Partitions {
			partition := kmsg.NewOffsetFetchResponseTopicPartition()
			partition.Partition, partition.Offset, partition.LeaderEpoch = p.Index, int64(p.Offset), p.LeaderEpoch
			partition.Metadata, partition.ErrorCode = new(p.Metadata), code
			if p.Err != nil {
				partition.ErrorCode = r.groupCode(p.Err)
			}
			topic.Partitions = append(topic.Partitions, partition)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// fetchedGroup returns the response for one group, from version 8 on.
func fetchedGroup(r *request, in *kmsg.OffsetFetchRequestGroup, stable bool) kmsg.OffsetFetchResponseGroup {
	out := kmsg.NewOffsetFetchResponseGroup()
	out.Group = in.Group
	out.Topics = []kmsg.OffsetFetchResponseGroupTopic{}
	fetch := &group.OffsetFetch{Group: in.Group, MemberID: stringOrEmpty(in.MemberID), Epoch: in.MemberEpoch, All: in.Topics == nil, Stable: stable}
	for i := range in.Topics {
		fetch.Topics = append(fetch.Topics, group.FetchTopic{Name: in.Topics[i].Topic, Partitions: in.Topics[i].Partitions})
	}
	results, err := fetchOffsets(r, fetch)
	out.ErrorCode = r.recordCode(err, offsetFetchErrorCode(err))
	if !r.reserveResponse(offsetBytes(results)) {
		return out
	}
	for i := range results {
		topic := kmsg.NewOffsetFetchResponseGroupTopic()
		topic.Topic = results[i].Name
		for _, p := range results[i].Partitions {
			partition := kmsg.NewOffsetFetchResponseGroupTopicPartition()
			partition.Partition, partition.Offset, partition.LeaderEpoch = p.Index, int64(p.Offset), p.LeaderEpoch
			partition.Metadata, partition.ErrorCode = new(p.Metadata), r.groupCode(p.Err)
			topic.Partitions = append(topic.Partitions, partition)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// offsetBytes estimates the size of offsets in the response.
func offsetBytes(results []group.FetchTopicResult) int {
	n := 0
	for i := range results {
		n += structBytes/2 + len(results[i].Name)
		for j := range results[i].Partitions {
			n += structBytes/2 + len(results[i].Partitions[j].Metadata)
		}
	}
	return n
}

func fetchOffsets(r *request, fetch *group.OffsetFetch) ([]group.FetchTopicResult, error) {
	response, err := r.broker().Group(r.ctx, fetch.Group, fetch)
	result, ok := response.(*group.FetchResult)
	if err != nil || !ok || result == nil {
		return nil, err
	}
	return result.Topics, nil
}

// noOffsets returns -1 for every requested partition.
func noOffsets(fetch *group.OffsetFetch) []group.FetchTopicResult {
	out := make([]group.FetchTopicResult, len(fetch.Topics))
	for i, t := range fetch.Topics {
		out[i].Name = t.Name
		for _, index := range t.Partitions {
			out[i].Partitions = append(out[i].Partitions, group.FetchPartitionResult{Index: index, Offset: -1, LeaderEpoch: -1})
		}
	}
	return out
}
