package simtest

// mutant is a bug that the simulation must find, or a test if the simulation cannot get there. It is a replacement in a
// source file, which is applied by `go build -overlay`.
type mutant struct {
	name string
	file string // relative to the root of the repository
	from string // must occur exactly once
	to   string

	faults string // types of faults that are likely to reveal the bug
	seeds  uint64 // number of seeds that must be sufficient
	test   string // package and name of the test that finds the bug instead
}

var mutants = []mutant{
	{
		name: "the log is not synced", file: "log/write_batch.go",
		from:   "err := w.file.SyncData()",
		to:     "var err error",
		faults: "power,power-all", seeds: 20,
	},
	{
		name: "services: a refused input is decided on again", file: "services/framework/progress.go",
		from: "Input) bool {\n\tif in.partition == \"\" {",
		to:   "Input) bool {\n\tif in != nil {",
		test: "./services/framework/frameworktest TestSimulatedPurses",
	},
	{
		name: "services: a partition is handed over before it has caught up", file: "services/framework/internal/placement/holder.go",
		from: "slices.DeleteFunc(in(warm),",
		to:   "slices.DeleteFunc(in(loading, warm),",
		test: "./services/framework/frameworktest TestSimulatedHandovers",
	},
	{
		name: "services: a partition that was handed over keeps its checkpoint", file: "services/state/removal.go",
		from: "return partition, err",
		to:   "return min(partition, -1), err",
		test: "./services/framework/frameworktest TestSimulatedHandovers",
	},
	{
		name: "services: the end of a call loses the calls behind it", file: "services/framework/internal/outbox/rows.go",
		from: "if e.Previous == \"\" && e.Next == \"\" {",
		to:   "if e.Previous == \"\" {",
		test: "./services/framework TestRandomReleasesSendEachStartedCallWithOneKeyAndRequest",
	},
	{
		name: "services: Trust forgets the inputs before it", file: "services/framework/causes.go",
		from: "found || in.record == nil || in.Foreign {",
		to:   "in != nil {",
		test: "./services/framework/frameworktest TestSimulatedPurses",
	},
	{
		name: "services: a state of another type is kept", file: "services/framework/shape.go",
		from: "!release.Fits(stored) || ",
		to:   "",
		test: "./services/framework/frameworktest TestSimulatedPurses",
	},
	{
		name: "services: an old instance passes the inputs of a new reaction", file: "services/framework/internal/progress/watermark.go",
		from: " && w.hasReaction(tag)",
		to:   "",
		test: "./services/framework/frameworktest TestSimulatedPurses",
	},
	{
		name: "services: an instance ignores a stored route", file: "services/internal/routing/block.go",
		from: "in.Streams, in.Failure = streams, nil",
		to:   "_ = streams",
		test: "./services/framework TestWalletsChangeStreamsUnderFaults",
	},
	{
		name: "services: a rule ends before its leases", file: "services/internal/routing/plans.go",
		from: "notice = lease + time.Second",
		to:   "notice = time.Duration(0)",
		test: "./services/framework TestWalletsChangeStreamsUnderFaults",
	},
	{
		name: "services: inputs from before the routes are decided on again", file: "services/framework/migration_moved.go",
		from: "t.moved = movedInputs{moved, end}",
		to:   "",
		test: "./services/framework TestWalletsKeepTheStreamsOfInputsWithoutRoutes",
	},
	{
		name: "http: a body that ends between two chunks is accepted", file: "internal/httpserver/body.go",
		from: "ok && served.readFailed {",
		to:   "ok && served.readFailed && false {",
		test: "./server/gateway TestBodiesOfEveryRoute",
	},
	{
		name: "http: the body is read before the permission is checked", file: "server/gateway/route.go",
		from: "s.guard(needed, s.withHistory(afterBody(handler)))",
		to:   "afterBody(s.guard(needed, s.withHistory(handler)))",
		test: "./server/gateway TestBodiesOfEveryRoute",
	},
	{
		name: "http: lists of any length are decoded", file: "server/gateway/json_body.go",
		from: "const maxListBytes = 1 << 20",
		to:   "const maxListBytes = 1 << 30",
		test: "./server/gateway TestBodiesOfEveryRoute",
	},
	{
		name: "a follower answers before its sync", file: "replication/transport/request_queue.go",
		from:   "if err := durable(r.lastIndex, r.lastTerm); err != nil {",
		to:     "if err := error(nil); err != nil {",
		faults: "power-all", seeds: 40,
	},
	{
		name: "an entry is applied and acknowledged before its sync", file: "replication/fsm.go",
		from:   "err := f.waitDurable(last, record.Term(logs[len(logs)-1].Term))",
		to:     "err := error(nil)",
		faults: "power-all", seeds: 40,
	},
	{
		name: "a vote is answered before its sync", file: "log/stable_store.go",
		from:   `s.withWatchdog("a sync of ", s.withTiming(f.SyncData))`,
		to:     "error(nil)",
		faults: "power,power-all", seeds: 40,
	},
	{
		name: "a conflicting suffix is not truncated", file: "log/shard.go",
		from:   "if last == 0 || from > last {",
		to:     "if last == 0 || from > 0 {",
		faults: "partition,power-all,kill", seeds: 20,
	},
	{
		name: "segments are removed that partitions still need", file: "server/cleaner/liveness.go",
		from:   "; found != isGone {",
		to:     "; false && found != isGone {",
		faults: "lost-disk,restart", seeds: 20,
	},
	{
		name: "a restore does not fence the clients", file: "server/recovery/restored.go",
		from: "return r.fence()",
		to:   "return nil",
		test: "./tests/simtest TestClientsOutliveARollback",
	},
	{
		name: "events are moved without their versions", file: "server/broker/moved_events.go",
		from:   "ok && partition == run.Partition {",
		to:     "false && ok && partition == run.Partition {",
		faults: "lost-disk,restart", seeds: 40,
	},
	{
		name: "the clock of a single node decides about retention", file: "server/clock/clock.go",
		from:   "return b.local.Add(b.lowerBoundOffset + time.Since(b.at)), b.hasMajority",
		to:     "return c.config.Local().Add(0 * b.lowerBoundOffset), true",
		faults: "clock", seeds: 40,
	},
	{
		name: "stale metadata decides what is removed", file: "server/controller/confirm.go",
		from:   "_, err := c.Submit(ctx, &meta.AlterConfigs{})",
		to:     "var err error",
		faults: "stale-metadata", seeds: 4,
	},
	{
		name: "a slow disk ends the process", file: "server/config.go",
		from:   "const DefaultDiskHang = 10 * time.Second",
		to:     "const DefaultDiskHang = time.Second / 2",
		faults: "slow-disk,slow-disks", seeds: 10,
	},
	{
		name: "a lost log is not detected", file: "replication/data_loss.go",
		from:   "case len(lost) == 0:",
		to:     "case len(lost) >= 0:",
		faults: "lost-log,lost-votes,old-log,power", seeds: 20,
	},
	{
		name: "producer state is lost when the leader changes", file: "server/producers/table.go",
		from:   "if err != nil || !ok {",
		to:     "if err != nil || !ok || len(b) > 0 {",
		faults: "kill,partition,restart,pause", seeds: 20,
	},
	{
		name: "batch checksums are not verified", file: "log/record/batch.go",
		from:   "got != batch.CRC() {",
		to:     "got != got {",
		faults: "flipped-bit", seeds: 20,
	},
	{
		name: "the applied index is stored before the entry is applied", file: "log/index/batch.go",
		from:   "b.value = order.AppendUint64(b.value[:0], uint64(index))\n\tb.set(appliedKey(shard), b.value)",
		to:     "b.value = order.AppendUint64(b.value[:0], uint64(index)+1)\n\tb.set(appliedKey(shard), b.value)",
		faults: "kill,restart,power", seeds: 20,
	},
	{
		name: "a full disk ends the node", file: "log/preallocate.go",
		from:   "return !errors.Is(err, fsync.ErrSync) && (",
		to:     "return false && !errors.Is(err, fsync.ErrSync) && (",
		faults: "full-disk,full-disks", seeds: 40,
	},
	{
		name: "a restore stores the applied index too early", file: "log/index/export.go",
		from:   "applied = value\n\t\t\treturn nil",
		to:     "applied = value",
		faults: "lost-index", seeds: 20,
	},
	{
		name: "an entry is applied though the one before it was refused", file: "server/broker/state_machine.go",
		from: "return s.Number == 1 && (",
		to:   "return s.Number >= 1 || (",
		// Computing takes no virtual time, so the end of a leadership transfer never falls between two proposals.
		test: "./server/broker TestSkippedEntries",
	},
	{
		name: "aborted transactions are forgotten by a restart", file: "server/broker/transactions.go",
		from:   "		a.newest = chunk\n",
		to:     "		a.newest = chunk[:0]\n",
		faults: "kill,restart,power", seeds: 20,
	},
	{
		name: "timestamps decide between offset commits", file: "server/group/transaction.go",
		from:   "byDate := !m.config.OffsetsInLogOrder()",
		to:     "byDate := true",
		faults: "clock-skew", seeds: 5,
	},
	{
		name: "a recovery leaves orphaned transactions open", file: "server/recovery/transactions.go",
		from:   "\t\tif t.orphaned {",
		to:     "\t\tif false {",
		faults: "restored-backup", seeds: 10,
	},
	{
		name: "a recovery does not list torn transactions", file: "server/recovery/transactions.go",
		from:   "listed.Torn = len(listed.Incomplete) > 0 || listed.PartsUnknown",
		to:     "listed.Torn = false",
		faults: "restored-backup", seeds: 10,
	},
	{
		name: "data found at startup is not synced", file: "log/recover.go",
		from:   "if err := file.SyncData(); err != nil {",
		to:     "if err := error(nil); err != nil {",
		faults: "kill-and-power", seeds: 40,
	},
	{
		name: "a subscription resumes without its position", file: "client/server_sent.go",
		from:   `request.Header.Set("Last-Event-ID", lastID)`,
		to:     "",
		faults: "kill,restart", seeds: 2,
	},
	{
		name: "a condition ignores events that are not applied yet", file: "server/streams/atomic.go",
		from:   "return sq.tail.Check(p, batch.atomic.Condition, end)",
		to:     "return nil",
		faults: "slow-disk", seeds: 2,
	},
	{
		name: "a condition conflicts with any tag", file: "server/eventstore/atomic.go",
		from:   "tags.NewCondition(*request.FailIf,",
		to:     "tags.NewCondition(tags.Query{Items: []tags.Item{{Types: request.FailIf.Items[0].Types}}},",
		faults: "kill", seeds: 2,
	},
	{
		name: "a rebuilt index has no tags for conditions", file: "server/restore/rebuild.go",
		from:   "err = r.tags(command)",
		to:     "",
		faults: "lost-index", seeds: 4,
	},
	{
		name: "an erasure is done without the nodes that are down", file: "server/erasure/report.go",
		from:   `return report{problem: "it does not respond"}`,
		to:     "return report{purged: 1 << 62}",
		faults: "power,partition", seeds: 4,
	},
	{
		name: "a purge leaves the erased batch in the read cache", file: "log/read.go",
		from:   "l.readAhead.removeSegment(number)",
		to:     "",
		faults: "restart", seeds: 10,
	},
	{
		name: "the filter of streams misses those that are flushed", file: "log/index/flush.go",
		from:   "ix.addToStreamFilter(tables)",
		to:     "",
		faults: "kill,restart", seeds: 4,
	},
	{
		name: "shared rows hide a stream's newest version", file: "log/index/version_rows.go",
		from: "n := max(min(len(versions)-1, perRow), 1)",
		to:   "n := min(len(versions), perRow)",
		test: "./log/index TestVersionsMatchModel",
	},
	{
		name: "queue: an acceptance is confirmed before it is stored", file: "server/delivery/acknowledge.go",
		from:   "st.starved = true, st.wake || st.starved, false",
		to:     "st.starved = st.changed, st.wake || st.starved, false",
		faults: "kill,restart", seeds: 4,
	},
	{
		name: "queue: the cursor passes locked records without listing them", file: "server/delivery/rows.go",
		from:   "s.phase != settled {",
		to:     "s.phase != settled && s.phase != locked {",
		faults: "kill,restart", seeds: 4,
	},
	{
		name: "queue: a dead letter that was not stored is given up", file: "server/queue/dead_letters.go",
		from:   "\t\tcase !isBadRecord(err) || len(copies) == 0:\n\t\t\treturn nil, err",
		to:     "\t\tcase !isBadRecord(err) || len(copies) == 0:\n\t\t\treturn included, nil",
		faults: "kill,restart", seeds: 4,
	},
	{
		name: "queue: compacted records are not counted", file: "server/delivery/unsettled.go",
		from:   "st.totals.Removed += offsets",
		to:     "_ = offsets",
		faults: "restart", seeds: 4,
	},
	{
		name: "queue: the cleaner removes records that are held back", file: "server/cleaner/held.go",
		from:   "free = min(free, first)",
		to:     "_ = first",
		faults: "restart", seeds: 4,
	},
	{
		name: "queue: expired records are not counted", file: "server/delivery/state.go",
		from:   "st.totals.Expired += int64(expired)",
		to:     "_ = expired",
		faults: "restart", seeds: 6,
	},
	{
		name: "queue: a locked record is handed to a second worker", file: "server/delivery/lock.go",
		from:   "st.options.LockDuration.Milliseconds())",
		to:     "st.options.LockDuration.Milliseconds()/20)",
		faults: "restart", seeds: 4,
	},
	{
		name: "queue: a worker that fetches ahead gets other jobs beside a last attempt", file: "server/delivery/attempts.go",
		from:   "d.Isolated, d.Alone, d.Spare = true,",
		to:     "d.Isolated, d.Alone, d.Spare = false,",
		faults: "restart", seeds: 4,
	},
	{
		name: "queue: any receipt is taken", file: "server/delivery/acknowledge.go",
		from:   "s.phase == locked && s.holder == holder",
		to:     "s.phase == locked",
		faults: "restart", seeds: 4,
	},
	{
		name: "queue: delivery counts are not stored", file: "server/delivery/rows.go",
		from:   "int64(s.failures), s.due",
		to:     "0, s.due",
		faults: "kill,restart", seeds: 4,
	},
	{
		name: "queue: due times are not stored", file: "server/delivery/rows.go",
		from:   "int64(s.failures), s.due",
		to:     "int64(s.failures), 0",
		faults: "queue-delay", seeds: 2,
	},
	{
		name: "queue: a new leader does not read the pending keys", file: "server/delivery/order.go",
		from:   "s == nil || s.key != 0 || r.Key == nil",
		to:     "s == nil || s.key == 0",
		faults: "kill,restart", seeds: 4,
	},
	{
		name: "queue: one node stores other rows", file: "server/broker/queues.go",
		from:   "\t\tif value == nil {",
		to:     "\t\tif value == nil && m.shard.broker.Node() == 3 {\n\t\t\tm.batch.Delete(m.shard.id, key)\n\t\t\tm.batch.Put(m.shard.id, []byte(\"r\"), key)\n\t\t} else if value == nil {",
		faults: "restart", seeds: 2,
	},
	{
		name: "backup: a point lacks the newest entries of a shard", file: "server/backup/chain.go",
		from:   "\t\tif !p.Time.After(newest.Time) {",
		to:     "\t\tp.Shards[1] = newest.Shards[1]\n\t\tif !p.Time.After(newest.Time) {",
		faults: "backups,kill", seeds: 4,
	},
	{
		name: "backup: a point has records from after its time", file: "server/backup/chain.go",
		from:   "c.putPoint(u, cut.Time)",
		to:     "c.putPoint(u, cut.Time.Add(-3*time.Second))",
		faults: "backups,kill", seeds: 4,
	},
	{
		name: "backup: each leader pauses by itself", file: "replication/cut_pauses.go",
		from: "\t\t\t\tresponses[i], errs[i] = c.node.endpoint.CallControl(",
		to:   "\t\t\t\tif kind == kinds.CallPause {\n\t\t\t\t\treturn\n\t\t\t\t}\n\t\t\t\t_, _ = c.node.endpoint.CallControl(ctx, peers[at].Peer, kinds.CallPause, requests[leader])\n\t\t\t\tresponses[i], errs[i] = c.node.endpoint.CallControl(",
		test: "./replication TestCutIsOneInstant",
	},
	{
		name: "backup: a failed upload counts as stored", file: "server/backup/uploads.go",
		from:   "u.err = err",
		to:     "_ = err",
		faults: "backup-refused", seeds: 2,
	},
	{
		name: "backup: downloads are not checked", file: "server/backup/format.go",
		from:   " || binary.LittleEndian.Uint32(b[end:]) != checksum(key, b[:end])",
		to:     "",
		faults: "backups,kill", seeds: 4,
	},
	{
		name: "backup: later erasures are not applied", file: "server/restore.go",
		from:   "isSame := topic != nil && (topic.ID",
		to:     "isSame := false && (topic.ID",
		faults: "backups,kill", seeds: 8,
	},
	{
		name: "backup: chains expire before the retention has passed", file: "server/backup/archiver.go",
		from:   "Now().Add(-a.config.Retention), a.current.dir",
		to:     "Now(), a.current.dir",
		faults: "backups,kill", seeds: 4,
	},
	{
		name: "backup: erased bytes stay in the store", file: "server/backup/archiver.go",
		from:   "if a.renewal == nil && a.needsRenewal() {",
		to:     "if false && a.needsRenewal() {",
		faults: "backups,kill", seeds: 6,
	},
	{
		name: "backup: a chain that has lost objects stays healthy", file: "server/backup/check.go",
		from:   "c.head.Damage, c.staleHead = r.err.Error(), true",
		to:     "",
		faults: "careless-store,kill", seeds: 4,
	},
	{
		name: "backup: no other node takes over", file: "server/backup/turns.go",
		from:   "case !p.able:",
		to:     "case false:",
		faults: "backup-cut-off", seeds: 2,
	},
	{
		name: "careless nodes: an abandoned joiner keeps its votes", file: "replication/demotion.go",
		from:   "case len(voters) == 2 && in.endsInSoleTerm():",
		to:     "case false:",
		faults: withCarelessNodes, seeds: 10,
	},
	{
		name: "careless nodes: the disk of a joiner counts", file: "server/diskspace/diskspace.go",
		from:   "if !m.config.Replication.DependsOn(peer) {",
		to:     "if false {",
		faults: withCarelessNodes, seeds: 10,
	},
	{
		name: "careless nodes: a wiped node ignores its old cluster", file: "replication/rivals.go",
		from:   "case len(rivals) == 0 || !n.isSoleVoter():",
		to:     "case true:",
		faults: withCarelessNodes, seeds: 10,
	},
	{
		name: "careless nodes: a restored node does not wait for its peers", file: "replication/rivals.go",
		from:   "if joined+1 > len(n.Nodes())/2 {",
		to:     "if joined >= 0 {",
		faults: withCarelessNodes, seeds: 10,
	},
	{
		name: "careless nodes: a copy runs beside its node", file: "replication/node.go",
		from:   "greets := n.Listens() &&",
		to:     "greets := false &&",
		faults: withCarelessNodes, seeds: 10,
	},
	{
		name: "nodes: a removed node keeps its votes", file: "replication/removal.go",
		from:   "\t\tif n.hasQuorum(",
		to:     "\t\tif false && n.hasQuorum(",
		faults: "node-changes,kill", seeds: 4,
	},
	{
		name: "nodes: each node founds an added shard by itself", file: "replication/added_shards.go",
		from:   "founders = append(founders, transport.Peer(f))",
		to:     "founders, _ = []transport.Peer{identity.peer()}, f",
		faults: "node-changes,kill", seeds: 4,
	},
	{
		name: "nodes: no shards are added", file: "server/membership/progress.go",
		from:   "if settled && node.HasGrown()",
		to:     "if settled && false && node.HasGrown()",
		faults: "node-changes,kill", seeds: 4,
	},
	{
		name: "nodes: a drained node keeps leading", file: "replication/leader_handover.go",
		from:   "case state == members.Draining:",
		to:     "case false && state == members.Draining:",
		faults: "node-changes,kill", seeds: 10,
	},
}
