package transfer

import (
	"context"
	"errors"
	"hash/crc32"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/recordline"
)

// A crcFit finds the numbers of partitions with which librdkafka's default partitioner would have put all keys
// where they are. That partitioner takes the remainder of a key's CRC-32. So it recognizes even a dump of a few
// records, such as the latest changes.
type crcFit struct {
	multiple int64 // Each such number divides this.
	least    int32 // It is 0 without a key.
}

func (f *crcFit) add(r *recordline.Record) {
	if len(r.Key) == 0 || r.Partition < 0 { // The partitioner spreads empty keys at random.
		return
	}
	f.least = max(f.least, r.Partition+1)
	for rest := int64(crc32.ChecksumIEEE(r.Key)) - int64(r.Partition); rest != 0; {
		f.multiple, rest = rest, f.multiple%rest
	}
}

func (f *crcFit) allows(partitions int32) bool {
	return f.least > 0 && f.least <= partitions && f.multiple%int64(partitions) == 0
}

func (j *job) keepsPartitions() bool {
	s, partitions := &j.survey, j.target.Partitions
	return !j.hashesKeys && (s.partitions == partitions || s.topic == nil && s.crc.allows(partitions))
}

// partitionOf keeps the choice of the original producer where it can, since not all hash keys alike.
func (j *job) partitionOf(r *recordline.Record) int32 {
	if r.Key != nil && (j.isEventStore || r.Partition < 0 || r.IsCopy() && !j.keepsPartitions()) {
		return client.PartitionOf(string(r.Key), j.target.Partitions)
	}
	return max(r.Partition, 0) % j.target.Partitions
}

// followTarget hashes the keys of an input other than an export if all keys of the topic are hashed. Otherwise
// a key's records would be in two partitions, and its tombstone would delete nothing.
func (j *job) followTarget(ctx context.Context) error {
	if j.survey.topic != nil || j.result.Created || j.isClosed || j.isEventStore || !j.keepsPartitions() {
		return nil
	}
	unhashed, partitions := errors.New("a key is not hashed"), j.target.Partitions
	checkHashed := func(r *recordline.Record) error {
		if r.Key != nil && r.Partition != client.PartitionOf(string(r.Key), partitions) {
			return unhashed
		}
		return nil
	}
	if _, err := j.Source(ctx, checkHashed); !errors.Is(err, unhashed) {
		return err // Hashing would change nothing, so the topic need not be read.
	}
	ends, err := j.Library.EndOffsets(ctx, j.Topic)
	if err != nil {
		return err
	}
	var crc crcFit
	j.Progress("checking the keys of the topic", 0, 0)
	err = j.read(ctx, j.Topic, ends, func(r *recordline.Record) error {
		crc.add(r)
		return checkHashed(r)
	})
	if errors.Is(err, unhashed) {
		return nil
	}
	// A few keys may be where both partitioners would put them.
	j.hashesKeys = crc.least > 0 && !crc.allows(partitions)
	return err
}
