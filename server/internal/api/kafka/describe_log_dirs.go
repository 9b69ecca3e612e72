package kafka

import (
	"errors"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// DescribeLogDirs (key 35), versions 1 to 5.
//
// Behaviour: returns this node's data directory, with the sizes of its file system and of its replicas. All partitions share one
// log, so a partition's size is that of its batches, without those that are deleted or cold: the log may take more. Unknown topics and
// partitions are left out. The node has every committed record, so the lag is 0.
//
// Versions: 2 is flexible; 3 adds an error code for the request; 4 adds the size of the file system; 5 tells whether the directory
// is closed to new partitions (KIP-1066), which it never is.

func describeLogDirs(r *request, in *kmsg.DescribeLogDirsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Topics = []kmsg.DescribeLogDirsResponseDirTopic{}
	dir.Dir = r.dataDirectory()
	dir.TotalBytes, dir.UsableBytes = r.broker().DiskSize()
	add := func(topic *meta.Topic, partitions []int32) error {
		if !r.reserveResponse(len(topic.Name) + len(partitions)*structBytes/4) {
			return r.responseMemory.err
		}
		t, err := r.partitionSizes(topic, partitions)
		if len(t.Partitions) > 0 {
			dir.Topics = append(dir.Topics, t)
		}
		return err
	}
	err := eachTopic(r, in, add)
	switch {
	case r.responseMemory.err != nil:
		return nil
	case err != nil:
		dir.ErrorCode, dir.Topics = r.code(err), []kmsg.DescribeLogDirsResponseDirTopic{}
	}
	out.Dirs = append(out.Dirs, dir)
	return out
}

// dataDirectory returns the path of this node's data.
func (r *request) dataDirectory() string {
	dir := r.broker().View().BrokerValue(meta.KeyLogDirs)
	if absolute, err := filepath.Abs(dir); err == nil {
		return absolute
	}
	return dir
}

// eachTopic calls visit for the topics that a request asks for and their partitions: null means all.
func eachTopic(r *request, in *kmsg.DescribeLogDirsRequest, visit func(*meta.Topic, []int32) error) error {
	view := r.broker().View()
	if in.Topics == nil {
		for topic := range view.Topics() {
			all := make([]int32, len(topic.Partitions))
			for i := range all {
				all[i] = int32(i)
			}
			if err := visit(topic, all); err != nil {
				return err
			}
		}
		return nil
	}
	first := firstTime[string]()
	for i := range in.Topics {
		if topic := view.TopicByName(in.Topics[i].Topic); topic != nil && first(topic.Name) {
			if err := visit(topic, in.Topics[i].Partitions); err != nil {
				return err
			}
		}
	}
	return nil
}

// partitionSizes returns the sizes of a topic's partitions.
func (r *request) partitionSizes(topic *meta.Topic, partitions []int32) (kmsg.DescribeLogDirsResponseDirTopic, error) {
	out := kmsg.NewDescribeLogDirsResponseDirTopic()
	out.Topic = topic.Name
	first := firstTime[int32]()
	for _, number := range partitions {
		if !first(number) {
			continue
		}
		partition, err := r.broker().PartitionOf(topic, number)
		if err == nil {
			p := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
			p.Partition = number
			if p.Size, err = partition.Size(r.ctx); err == nil {
				out.Partitions = append(out.Partitions, p)
			}
		}
		if err != nil && !errors.Is(err, apierr.ErrUnknownTopicOrPartition) && !errors.Is(err, apierr.ErrLeaderNotAvailable) {
			return out, err
		}
	}
	return out, nil
}
