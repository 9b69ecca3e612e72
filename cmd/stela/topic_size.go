package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
)

// topicSizes has the sizes of partitions on each node.
type topicSizes kadm.DescribedAllLogDirs

// readTopicSizes returns the sizes that the nodes report soon. Sizes need the permission to describe
// the cluster, so a failure must not keep a user from listing topics.
func readTopicSizes(ctx context.Context, adm *kadm.Client, topics []kadm.TopicDetail) topicSizes {
	if len(topics) == 0 {
		return nil
	}
	partitions := kadm.TopicsSet{}
	for _, topic := range topics {
		partitions.Add(topic.Topic, topic.Partitions.Numbers()...)
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	dirs, _ := adm.DescribeAllLogDirs(ctx, partitions)
	return topicSizes(dirs)
}

// of returns the bytes in one copy of the partitions, or nil if a size is unknown. It prefers the
// leader's copy, which is the newest.
func (s topicSizes) of(partitions ...kadm.PartitionDetail) *int64 {
	var total int64
	for _, p := range partitions {
		found := false
		for _, node := range append([]int32{p.Leader}, p.Replicas...) {
			if replica, ok := s[node].LookupPartition(p.Topic, p.Partition); ok {
				total, found = total+replica.Size, true
				break
			}
		}
		if !found {
			return nil
		}
	}
	return &total
}

// formatSize returns one word, so that the columns of a table can be split at spaces.
func formatSize(bytes *int64) string {
	if bytes == nil {
		return "-"
	}
	if *bytes < 1024 {
		return fmt.Sprintf("%dB", *bytes)
	}
	size, units := float64(*bytes)/1024, "KMGTPE"
	for size >= 1023.95 {
		size, units = size/1024, units[1:]
	}
	return fmt.Sprintf("%.1f%ciB", size, units[0])
}
