package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// A transaction can be open in a partition or group although its coordinator has already finished
// it, or has not heard of it yet. Recovery writes no markers itself. It gives each such orphan a
// transactional id of its own whose end is decided, and the coordinator ends it when the node
// starts. The orphan is committed if any shard knows of its commit, and aborted otherwise.

// recoveryIDPrefix begins the transactional ids that end orphans. They expire like any other.
const recoveryIDPrefix = "__stela_recovery-"

func isRecoveryID(id string) bool { return strings.HasPrefix(id, recoveryIDPrefix) }

// A producer sums up what the directory knows about one producer id.
type producer struct {
	id      string // transactional; empty if no coordinator knows the producer
	epoch   int16  // the highest in any partition
	newest  uint64 // the newest transaction in any partition or group
	decided uint64 // the newest transaction whose end its coordinator knows
	// finished has, for each shard, the newest transaction that was over when the shard's log
	// ends. The shard holds all its records and offsets of that one and of all before it.
	finished map[record.Shard]uint64
}

// A suspect is a transaction that may be orphaned or torn.
type suspect struct {
	committed bool
	position  record.Position // of the newest evidence of its commit
	members   []member        // from the coordinator's decision to commit; nil if that is lost
	present   map[member]record.Offset
	open      []member
	cut       []member // partitions that lost its commit marker, but whose index had applied it
	orphaned  bool
}

// A reconciler compares what partitions, groups and coordinators know about transactions.
type reconciler struct {
	*repair
	producers map[int64]*producer
	suspects  map[key]*suspect
	states    []step // the state of each transactional id
	covered   map[record.Shard]coverage
}

func (r *repair) reconcileTransactions() error {
	c := &reconciler{repair: r, producers: map[int64]*producer{}, suspects: map[key]*suspect{}, covered: map[record.Shard]coverage{}}
	for shard := range r.shards {
		if err := c.readRows(shard); err != nil {
			return fmt.Errorf("shard %d: %w", shard, err)
		}
	}
	if r.TrustsIndex && !r.hasTransactional && len(c.states)+len(c.suspects) == 0 {
		return nil
	}
	// The log may hold millions of transactions, so each pass keeps only what the next one needs.
	for _, pass := range []func() error{c.findProgress, c.findCommits, c.findRecords} {
		if err := pass(); err != nil {
			return err
		}
	}
	if err := r.update(c.endOrphans); err != nil {
		return err
	}
	c.report()
	return nil
}

func (c *reconciler) producer(id int64) *producer {
	p := c.producers[id]
	if p == nil {
		p = &producer{finished: map[record.Shard]uint64{}}
		c.producers[id] = p
		c.used.NextProducerID = max(c.used.NextProducerID, id+1)
	}
	return p
}

func (c *reconciler) suspect(k key) *suspect {
	s := c.suspects[k]
	if s == nil {
		s = &suspect{present: map[member]record.Offset{}}
		c.suspects[k] = s
	}
	return s
}

// note adds a step to what is known about its producer.
func (c *reconciler) note(s step) *producer {
	p := c.producer(s.producer)
	if s.state == nil {
		p.newest = max(p.newest, s.number)
	} else {
		p.id, p.decided = s.id, max(p.decided, s.finished())
	}
	return p
}

// readRows finds the open transactions and the transactional ids of a shard.
func (c *reconciler) readRows(shard record.Shard) error {
	addOpen := func(s step) {
		c.note(s)
		t := c.suspect(s.key)
		t.open, t.present[s.member] = append(t.open, s.member), s.first
	}
	err := c.scan(shard, []byte{kinds.RowProducer}, func(row, value []byte) error {
		k, ok := producers.ParseKey(row)
		state, err := producers.ParseState(value)
		if err != nil || !ok {
			return err
		}
		p := c.producer(k.ID)
		p.epoch = max(p.epoch, state.Epoch())
		if topic, _ := c.view.Partition(k.Partition); topic != nil && state.Transaction.Number != 0 {
			addOpen(step{key: key{k.ID, state.Transaction.Number}, member: member{partition: k.Partition}, first: state.Transaction.First})
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = c.scan(shard, []byte{kinds.RowGroup}, func(row, value []byte) error {
		s, err := group.ParseTransactionRow(row[1:], value)
		if s.Transaction != 0 {
			addOpen(groupStep(s))
		}
		return err
	})
	if err != nil {
		return err
	}
	return c.scan(shard, []byte{kinds.RowTransaction}, func(row, value []byte) error {
		state, err := transaction.ParseRow(value)
		if err != nil {
			return err
		}
		s := coordinatorStep(string(row[1:]), state, math.MaxInt64)
		c.states = append(c.states, s)
		c.producer(state.Producer.ID)
		if !isRecoveryID(s.id) {
			c.note(s)
		}
		for _, partition := range state.Partitions {
			c.used.NextPartition = max(c.used.NextPartition, partition+1)
		}
		return nil
	})
}

// findProgress determines how far each shard has followed each producer.
func (c *reconciler) findProgress() error {
	for shard := range c.shards {
		unended := map[producers.Key]uint64{}
		covered, err := c.readHistory(shard, func(s step) {
			p := c.note(s)
			p.finished[shard] = max(p.finished[shard], s.finished())
			if s.state != nil || s.member.isGroup || !c.truncated[s.member.partition] {
				return
			}
			if k := (producers.Key{Partition: s.member.partition, ID: s.producer}); s.ended {
				delete(unended, k)
			} else {
				unended[k] = s.number
			}
		}, func() { clear(unended) })
		if err != nil {
			return err
		}
		c.covered[shard] = covered
		for k, number := range unended {
			state, err := producers.Load(c.Index, shard, k)
			if err != nil {
				return err
			}
			if state.Transaction.Number == 0 { // An aborted one would have been opened again.
				t := c.suspect(key{k.ID, number})
				t.committed, t.cut = true, append(t.cut, member{partition: k.Partition})
			}
		}
	}
	return c.coverToEnd(c.covered)
}

// findCommits finds the outcome of the open transactions, and the committed ones that a shard may
// not have followed to their end.
func (c *reconciler) findCommits() error {
	visit := func(s step) {
		if !s.committed {
			return
		}
		var members []member
		if s.state != nil && !isRecoveryID(s.id) {
			members = membersOf(s.state)
		}
		lacks := func(m member) bool { return c.mayLack(m, s.key, s.position) }
		if c.suspects[s.key] == nil && !slices.ContainsFunc(members, lacks) && !c.isDecisionLost(s.key, s.position) {
			return
		}
		t := c.suspect(s.key)
		t.committed = true
		if t.position = max(t.position, s.position); len(members) > 0 {
			t.members = members
		}
	}
	if err := c.readAll(len(c.producers) > 0, visit); err != nil {
		return err
	}
	for _, s := range c.states {
		// The state of a completed transaction has no members, and says nothing about its age.
		if s.state.Phase == transaction.CompleteCommit {
			s.position = 0
		}
		visit(s)
	}
	return nil
}

// findRecords finds where the suspects have written.
func (c *reconciler) findRecords() error {
	return c.readAll(len(c.suspects) > 0, func(s step) {
		if t := c.suspects[s.key]; t != nil && s.state == nil && !s.ended {
			t.present[s.member] = s.first
		}
	})
}

func (c *reconciler) readAll(needed bool, visit func(step)) error {
	if !needed {
		return nil
	}
	for shard := range c.shards {
		if _, err := c.readHistory(shard, visit, func() {}); err != nil {
			return err
		}
	}
	return nil
}

func membersOf(s *transaction.State) []member {
	var members []member
	for _, partition := range s.Partitions {
		members = append(members, member{partition: partition})
	}
	for _, name := range s.Groups {
		members = append(members, member{isGroup: true, group: name})
	}
	return members
}

// mayLack reports whether a member's log may end before the last write of a transaction, whose
// commit is known from the given position.
func (c *reconciler) mayLack(m member, k key, position record.Position) bool {
	var shard record.Shard
	switch topic, number := c.view.Partition(m.partition); {
	case c.Intact:
		return false
	case m.isGroup:
		shard = c.CoordinatorShard(m.group)
	case topic == nil:
		return c.isUnknown(m.partition)
	default:
		shard = topic.Partitions[number].Shard
	}
	return c.producer(k.producer).finished[shard] < k.number && position >= c.covered[shard].from
}

// isDecisionLost reports whether the coordinator's log ends before its decision to commit, which
// is the only complete list of the transaction's members.
func (c *reconciler) isDecisionLost(k key, position record.Position) bool {
	if c.Intact || c.producer(k.producer).decided >= k.number {
		return false
	}
	if id := c.producer(k.producer).id; id != "" {
		return position >= c.covered[c.CoordinatorShard(id)].from
	}
	for _, covered := range c.covered { // The id may just have expired.
		if position < covered.from {
			return false
		}
	}
	return true
}

// endOrphans forgets the transactional ids that cannot be trusted, and decides the end of every
// open transaction that the remaining ones will not end.
func (c *reconciler) endOrphans(batch *index.Batch) error {
	owners := map[key]*transaction.State{}
	for _, s := range c.states {
		switch {
		case isRecoveryID(s.id):
		case c.isOutdated(s.state):
			batch.Delete(c.CoordinatorShard(s.id), transaction.RowKey(s.id))
		default:
			owners[s.key] = s.state
		}
	}
	for k, t := range c.suspects {
		var owned []member
		if owner := owners[k]; owner != nil {
			owned = membersOf(owner)
		}
		var members transaction.Members
		for _, m := range t.open {
			switch {
			case slices.Contains(owned, m):
				continue
			case m.isGroup:
				members.Groups = append(members.Groups, m.group)
			default:
				members.Partitions = append(members.Partitions, m.partition)
			}
			t.orphaned = true
		}
		if t.orphaned {
			id := fmt.Sprintf("%s%d-%d", recoveryIDPrefix, k.producer, k.number)
			marker := transaction.Producer{ID: k.producer, Epoch: c.producer(k.producer).epoch}
			batch.Put(c.CoordinatorShard(id), transaction.RowKey(id), transaction.EndingRow(marker, k.number, t.committed, members, time.Now()))
		}
	}
	return nil
}

// isOutdated reports whether a transactional id has to start again with a new producer id. A
// coordinator that is behind would hand out epochs and transaction numbers for a second time, and
// partitions would reject the new batches or take them for duplicates. After a loss, an ongoing
// transaction may lack records, so its producer must not be able to commit it.
func (c *reconciler) isOutdated(s *transaction.State) bool {
	p := c.producer(s.Producer.ID)
	if p.newest > s.Number || p.epoch > s.Producer.Epoch {
		return true
	}
	t := c.suspects[key{s.Producer.ID, s.Number}]
	return s.Phase == transaction.Ongoing && (!c.Intact || t != nil && t.committed)
}

// A Transaction was ended by the recovery, or is torn, or both.
type Transaction struct {
	ID         string // the transactional id; empty if no coordinator knows it
	ProducerID int64
	Committed  bool
	// Torn says that the transaction is committed, but that some of its records or offsets are or
	// may be lost. Consumers see the rest.
	Torn bool
	// Present lists where the transaction has records or offsets.
	Present []Part
	// Incomplete lists where a torn transaction may lack some or all of its records or offsets.
	Incomplete []Part
	// PartsUnknown says that a torn transaction may also have written to parts that are not listed.
	PartsUnknown bool
}

// A Part is a partition or a consumer group in a transaction. Topic and Group are both empty for a
// partition whose creation the metadata has lost.
type Part struct {
	Topic     string
	Partition int32
	First     record.Offset // of the transaction's records there; -1 if there are none
	Group     string
}

// report lists the orphaned and the torn transactions, by producer and age.
func (c *reconciler) report() {
	byAge := func(a, b key) int {
		return cmp.Or(cmp.Compare(a.producer, b.producer), cmp.Compare(a.number, b.number))
	}
	for _, k := range slices.SortedFunc(maps.Keys(c.suspects), byAge) {
		t := c.suspects[k]
		listed := Transaction{ID: c.producer(k.producer).id, ProducerID: k.producer, Committed: t.committed}
		if t.committed {
			for _, m := range t.open {
				if !m.isGroup {
					c.Before.Committing[producers.Key{Partition: m.partition, ID: k.producer}] = true
				}
			}
			lacking := slices.DeleteFunc(slices.Clone(t.members), func(m member) bool { return !c.mayLack(m, k, t.position) })
			for _, m := range slices.Concat(t.open, t.cut) {
				if c.mayLack(m, k, math.MaxInt64) {
					lacking = append(lacking, m)
				}
			}
			listed.Incomplete, listed.PartsUnknown = c.parts(t, lacking), c.isDecisionLost(k, t.position)
			listed.Torn = len(listed.Incomplete) > 0 || listed.PartsUnknown
		}
		if listed.Torn || t.orphaned {
			listed.Present = c.parts(t, slices.DeleteFunc(slices.Collect(maps.Keys(t.present)), func(m member) bool {
				topic, _ := c.view.Partition(m.partition)
				return !m.isGroup && topic == nil
			}))
			c.Transactions = append(c.Transactions, listed)
		}
	}
}

func (c *reconciler) parts(t *suspect, members []member) []Part {
	var parts []Part
	for _, m := range members {
		part := Part{Group: m.group, First: -1}
		if topic, number := c.view.Partition(m.partition); topic != nil && !m.isGroup {
			part.Topic, part.Partition = topic.Name, number
			if first, ok := t.present[m]; ok {
				part.First = first
			}
		}
		parts = append(parts, part)
	}
	slices.SortFunc(parts, func(a, b Part) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return slices.Compact(parts)
}
