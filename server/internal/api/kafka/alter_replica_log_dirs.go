package kafka

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AlterReplicaLogDirs (key 34), versions 1 and 2.
//
// Behaviour: a node has one data directory, which DescribeLogDirs returns. A replica that is asked to stay there does, and another
// directory is LOG_DIR_NOT_FOUND. So Kafka's tools can carry out the assignments that they have saved.
//
// Versions: 2 is flexible.

var (
	errNoLogDir  = errors.New("this node has another data directory")
	errNoReplica = errors.New("this node has no replica of the partition")
)

func alterReplicaLogDirs(r *request, in *kmsg.AlterReplicaLogDirsRequest) kmsg.Response {
	own, view := r.dataDirectory(), r.broker().View()
	return r.movedReplicas(in, func(dir, topic string, partition int32) error {
		if dir != own {
			return fmt.Errorf("%s is not %s: %w", dir, own, errNoLogDir)
		}
		if _, ok := partitionNumber(view.TopicByName(topic), partition); !ok {
			return errNoReplica
		}
		return nil
	})
}

// movedReplicas returns the results of a function for all replicas of a request, topic by topic.
func (r *request) movedReplicas(in *kmsg.AlterReplicaLogDirsRequest, move func(dir, topic string, partition int32) error) *kmsg.AlterReplicaLogDirsResponse {
	out := in.ResponseKind().(*kmsg.AlterReplicaLogDirsResponse)
	out.Topics = []kmsg.AlterReplicaLogDirsResponseTopic{}
	positions := map[string]int{} // in out.Topics
	first := firstTime[topicPartition]()
	for i := range in.Dirs {
		for _, asked := range in.Dirs[i].Topics {
			at, known := positions[asked.Topic]
			if !known {
				at = len(out.Topics)
				positions[asked.Topic] = at
				t := kmsg.NewAlterReplicaLogDirsResponseTopic()
				t.Topic = asked.Topic
				out.Topics = append(out.Topics, t)
			}
			for _, number := range asked.Partitions {
				if first(topicPartition{asked.Topic, number}) {
					p := kmsg.NewAlterReplicaLogDirsResponseTopicPartition()
					p.Partition, p.ErrorCode = number, r.code(move(in.Dirs[i].Dir, asked.Topic, number))
					out.Topics[at].Partitions = append(out.Topics[at].Partitions, p)
				}
			}
		}
	}
	return out
}
