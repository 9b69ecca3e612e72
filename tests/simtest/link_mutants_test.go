package simtest

var linkMutants = []mutant{
	{
		name: "link: aborted records are copied", file: "internal/link/fetch.go",
		from:   "aborting[aborted[0].ProducerID] = true",
		to:     "aborting[aborted[0].ProducerID] = false",
		faults: withShortLink, seeds: 2,
	},
	{
		name: "link: compacted batches lose their gaps", file: "internal/placed/partition.go",
		from:   "p.add(&Record{int64(b.Offset(&r)), ",
		to:     "p.add(&Record{min(p.next, int64(b.Offset(&r))), ",
		faults: withShortLink, seeds: 4,
	},
	{
		name: "link: rebuilt batches lose their times", file: "internal/placed/partition.go",
		from:   "p.first.Offset), r.Timestamp, ",
		to:     "p.first.Offset), p.first.Timestamp, ",
		faults: withShortLink, seeds: 4,
	},
	{
		name: "link: a promotion does not wait for the last records", file: "internal/link/promote.go",
		from:   "for source, copied := range t.partitions {",
		to:     "for source, copied := range t.partitions { if true { break }",
		faults: withShortLink, seeds: 7,
	},
	{
		name: "link: a moved group skips a record", file: "internal/link/groups.go",
		from:   "= commit{o.At, o.Metadata}",
		to:     `= commit{o.At + map[string]int64{"the source": 1}[c.name], o.Metadata}`,
		faults: withShortLink, seeds: 4,
	},
	{
		name: "link: a new link rewinds a moved group", file: "internal/link/group_copy.go",
		from:   "want.offset >= have.offset && (!seen",
		to:     "(!seen",
		faults: withShortLink, seeds: 4,
	},
	{
		name: "link: a gap ends without a marker", file: "server/internal/partitions/broker/placed.go",
		from:   "it.result.BaseOffset = base\n",
		to:     "it.result.BaseOffset = base\nif it.batch.IsControl() { defer func() { clear(it.batch[57:61]); it.batch.SetCRC() }() }\n",
		faults: withShortLink, seeds: 24,
	},
	{
		name: "link: a closed topic accepts producers", file: "server/internal/partitions/broker/placed.go",
		from:   "return opening.admit(p.state.shard.broker, batch)",
		to:     "return nil",
		faults: withShortLink, seeds: 2,
	},
	{
		name: "link: an open topic appends placed batches", file: "server/internal/partitions/broker/placed.go",
		from:   "case !p.topic.Options.Closed:\n\t\treturn errOpen",
		to:     "case !p.topic.Options.Closed:\n\t\tbatch.Placement = nil; return nil",
		faults: withShortLink, seeds: 2,
	},
	{
		name: "placed: a leader with old metadata places after an ordinary batch", file: "server/internal/partitions/broker/placed.go",
		from: "state.endOffset != state.placedEnd || ",
		to:   "",
		test: "./server/internal/partitions/broker TestNoPlacedBatchFollowsAnOrdinaryOne",
	},
	{
		name: "link: a rebuild forgets the gaps", file: "server/internal/partitions/snapshots/rebuild.go",
		from:   "begin, placed := placedRuns.Begin(&first)",
		to:     "begin, placed := placedRuns.Begin(&first); begin = first.BaseOffset",
		faults: withShortLink, seeds: 4,
	},
	{
		name: "link: an upload returns erased events", file: "server/imports/matcher.go",
		from:   "return MaybeErased, Position{}",
		to:     "return Missing, Position{}",
		faults: withShortLink, seeds: 2,
	},
}
