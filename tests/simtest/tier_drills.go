package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
)

// A drill brings about a situation that random faults rarely reach. Its name selects it like a type of fault.
type drill struct {
	name string
	do   func(*drillRun, context.Context) error
}

var drills = []drill{
	{"tier-outage", (*drillRun).outage},
	{"tier-rebuild", (*drillRun).rebuild},
	{"tier-deposed", (*drillRun).deposeDuringSweep},
	{"tier-erasure", (*drillRun).eraseDuringUpload},
	{"tier-wrong", (*drillRun).startWithWrongTier},
	{"tier-copied", (*drillRun).switchToCopiedTier},
	{"tier-outdated", (*drillRun).skipSecondCopy},
	{"tier-shared", (*drillRun).startCopyOfCluster},
	{"tier-restore", (*drillRun).restoreBeside},
	{"tier-image", (*drillRun).startImage},
	{"backup-refused", (*drillRun).refuseEntries},
	{"backup-cut-off", (*drillRun).cutOffUploaders},
	{"queue-delay", (*drillRun).restartDuringDelay},
	{"gathered-erasure", (*drillRun).eraseGathered},
}

// A drillRun has a cluster of its own. Before each drill, the newest records are cold and in no cache.
// Afterwards, all records must be as they were.
type drillRun struct {
	carelessOperator

	archive    *archive
	start, end int // the offsets of trimmedTopic, whose records are a trimmedValue each
	accepted   int // events of the archive that its queue has delivered
}

func trimmedValue(offset int) string { return fmt.Sprintf("<record %d>", offset) }

func (r *run) runDrills(ctx context.Context, chosen []drill) error {
	c := NewCluster(3, 1+int(r.Seed%2), r.cluster.logger.With("cluster", "drills"))
	c.useTier(r.Seed)
	c.SnapshotOften()
	if r.Seed%4 != 2 { // Otherwise only slices leave dead copies of events.
		c.RelocateSoon()
	}
	c.store, c.backupRetention = newObjectStore(r.Seed), shortRetention
	own := &run{Result: r.Result, cluster: c, work: c.NewWorkload(NewHistory(), 0), start: r.start, progress: r.progress}
	d := &drillRun{}
	d.operator = operator{run: own, cluster: c, random: rand.New(rand.NewPCG(r.Seed, 710))}
	defer func() { r.Violations = append(r.Violations, c.Problems()...) }()
	if err := inTurn(ctx, d.settle, d.create); err != nil {
		return err
	}
	for _, i := range d.random.Perm(len(chosen)) {
		r.Faults[chosen[i].name]++
		own.logEvent("%s begins", chosen[i].name)
		do := func(ctx context.Context) error { return chosen[i].do(d, ctx) }
		if err := inTurn(ctx, d.add, d.awaitCold, do, d.settle, d.check); err != nil {
			return fmt.Errorf("%s: %w", chosen[i].name, err)
		}
	}
	before := c.tier.copy()
	if err := c.StopAll(); err != nil {
		return err
	}
	return own.checkSlices(before)
}

// inTurn runs steps until one fails. Each has a time limit of its own.
func inTurn(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		limited, cancel := context.WithTimeout(ctx, readWithin)
		err := step(limited)
		if cancel(); err != nil {
			return err
		}
	}
	return nil
}

func (d *drillRun) settle(context.Context) error { return d.cluster.AwaitQuiescence() }

func (d *drillRun) create(ctx context.Context) (err error) {
	w, c := d.run.work, d.run.work.stela()
	defer c.Close()
	if d.archive, err = w.newArchive(ctx); err != nil {
		return err
	}
	_, err = c.Queue(ledgerQueue).Declare(ctx, bareQueue(archiveTopic))
	return errors.Join(err, c.CreateTopics(ctx,
		client.Topic{Name: trimmedTopic, Partitions: 1, Configs: w.tiered(nil)},
		client.Topic{Name: transferTopic, Partitions: workPartitions, Configs: w.tiered(nil)},
		client.Topic{Name: streamTopic, Partitions: 1, Configs: w.tiered(map[string]string{"eventstore.enable": "true"})}))
}

// withKafka calls a function with a new client.
func (w *Workload) withKafka(use func(*kgo.Client) error, options ...kgo.Opt) error {
	c, err := kgo.NewClient(w.options(append(options, kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))...)...)
	if err != nil {
		return err
	}
	defer c.Close()
	return use(c)
}

// add writes to each topic.
func (d *drillRun) add(ctx context.Context) error {
	return inTurn(ctx, d.archive.write, d.produce, d.transact)
}

func (d *drillRun) produce(ctx context.Context) error {
	return d.run.work.withKafka(func(c *kgo.Client) error {
		d.end++
		return c.ProduceSync(ctx, &kgo.Record{Topic: trimmedTopic, Value: []byte(trimmedValue(d.end - 1))}).FirstErr()
	})
}

// transact aborts a transaction and commits one.
func (d *drillRun) transact(ctx context.Context) error {
	w := d.run.work
	return w.withKafka(func(c *kgo.Client) error {
		t := &transactor{w: w, client: c, id: "drill"}
		err := t.start(ctx)
		for _, commit := range []bool{false, true} {
			value := fmt.Sprint("drill ", len(w.history.transfers))
			err = errors.Join(err, t.write(ctx, 0, value), t.end(ctx, commit))
			w.history.Transferred(value, []int{0}, commit, false)
		}
		return err
	})
}

func (d *drillRun) awaitCold(ctx context.Context) error {
	return d.run.work.withKafka(func(c *kgo.Client) error {
		return retry(ctx, func() error {
			starts, err := kadm.NewClient(c).ListLocalLogStartOffsets(ctx, archiveTopic, trimmedTopic)
			if starts[archiveTopic][0].Offset != int64(len(d.archive.events)) || starts[trimmedTopic][0].Offset != int64(d.end) {
				return errors.Join(fmt.Errorf("due records stay local: %+v", starts), err)
			}
			return nil
		})
	})
}

// trim removes all records of trimmedTopic.
func (d *drillRun) trim(ctx context.Context) error {
	d.start = d.end
	return d.run.work.withKafka(func(c *kgo.Client) error {
		return retry(ctx, func() error {
			responses, err := kadm.NewClient(c).DeleteRecords(ctx, kadm.Offsets{trimmedTopic: {0: {Topic: trimmedTopic, At: int64(d.end)}}})
			return errors.Join(err, responses.Error())
		})
	})
}

// awaitDeletion waits until the last trimmed record has left the tier.
func (d *drillRun) awaitDeletion(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*sweptWithin)
	defer cancel()
	return retry(ctx, func() error {
		if keys := d.cluster.tier.keysWith(trimmedValue(d.start - 1)); len(keys) > 0 {
			return fmt.Errorf("the objects %v of trimmed records stay in the tier", keys)
		}
		return nil
	})
}

func (d *drillRun) check(ctx context.Context) error {
	return together(ctx, d.archive.check, d.checkTrimmed, d.checkQueue, d.checkTransfers)
}

func (d *drillRun) checkTrimmed(ctx context.Context) error {
	return d.run.work.readRange(ctx, trimmedTopic, d.start, d.end, func(r *kgo.Record) error {
		if string(r.Value) != trimmedValue(int(r.Offset)) {
			return fmt.Errorf("LOST: offset %d holds %q", r.Offset, r.Value)
		}
		return nil
	})
}

func (d *drillRun) checkTransfers(ctx context.Context) error {
	var final Final
	if err := d.run.work.readTransfers(ctx, &final); err != nil {
		return err
	}
	h := d.run.work.history
	if h.checkTransfers(final.Transfers); len(h.violations) > 0 {
		return errors.New(h.violations[0])
	}
	return nil
}

// checkQueue accepts the archive's new events.
func (d *drillRun) checkQueue(ctx context.Context) error {
	k := &webWorker{d.run.work.webClient(rand.New(rand.NewPCG(d.run.Seed, 711))), "/v1/topics/" + archiveTopic + "/queues/" + ledgerQueue}
	defer k.close()
	delivered := map[int64]bool{}
	return retry(ctx, func() error {
		for d.accepted < len(d.archive.events) {
			deliveries := k.receive(ctx)
			if len(deliveries) == 0 {
				return fmt.Errorf("SKIPPED: the queue does not deliver offset %d", d.accepted)
			}
			for _, delivery := range deliveries {
				delivered[delivery.at.offset], delivery.outcome = true, accept
			}
			for k.acknowledge(ctx, deliveries); delivered[int64(d.accepted)]; {
				d.accepted++
			}
		}
		return nil
	})
}

// fork returns a run that expects the present records in a cluster, whatever d writes later.
func (d *drillRun) fork(c *Cluster) *drillRun {
	other, w := *d, c.NewWorkload(d.run.work.history.copy(), 0)
	other.cluster, other.archive = c, &archive{w, append([]archivedEvent(nil), d.archive.events...)}
	other.run = &run{Result: d.run.Result, cluster: c, work: w, start: d.run.start, progress: d.run.progress}
	return &other
}

// outage writes and reads new records, while readers of cold ones wait for the tier.
func (d *drillRun) outage(ctx context.Context) error {
	const lasts = 30 * time.Second // longer than a node waits for a download
	// New processes have to read the events that a retry repeats.
	if err := errors.Join(d.convert(ctx), d.cluster.StopAll(), d.settle(ctx)); err != nil {
		return err
	}
	ended := d.cluster.tier.failFor([]storeFault{storeDown, storeHangs}[d.run.Seed/2%2], "", lasts)
	readers := d.fork(d.cluster)
	err := together(ctx, readers.check, d.checkFetchRate, d.checkConvertedRetry, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, lasts/2)
		defer cancel()
		time.Sleep(time.Second)
		if err := d.add(ctx); err != nil {
			return fmt.Errorf("while the tier is down: %w", err)
		}
		return nil
	})
	if <-ended; err == nil {
		d.accepted = readers.accepted
	}
	return err
}

const convertedArchive = "converted-archive"

// convert makes a cold event whose source is not in the index.
func (d *drillRun) convert(ctx context.Context) error {
	defer time.Sleep(2 * coldWithin)
	return d.run.work.withKafka(func(c *kgo.Client) error {
		admin := kadm.NewClient(c)
		_, err := admin.CreateTopic(ctx, 1, -1, map[string]*string{"segment.ms": new("1")}, convertedArchive)
		headers := []kgo.RecordHeader{{Key: "ce_id", Value: []byte(archivedID(0))}, {Key: "ce_source", Value: []byte("/sim")}, {Key: "ce_type", Value: []byte("archived")}}
		err = errors.Join(err, c.ProduceSync(ctx, &kgo.Record{Topic: convertedArchive, Key: []byte(ledgerStream), Headers: headers}).FirstErr())
		for _, config := range [][2]string{{"eventstore.enable", "true"}, {"remote.storage.enable", "true"}, {"local.retention.ms", "0"}} {
			err = errors.Join(err, retry(ctx, func() error { return setConfig(ctx, admin, convertedArchive, config[0], config[1]) }))
		}
		return err
	})
}

func (d *drillRun) checkConvertedRetry(ctx context.Context) error {
	c := d.run.work.newClient(d.run.work.httpAddresses...)
	defer c.Close()
	result, err := c.Stream(convertedArchive, ledgerStream).Append(ctx, client.ExpectNone, client.Event{ID: archivedID(0), Type: "archived", Source: "/sim"})
	if err != nil || !result.Duplicate {
		return errors.Join(fmt.Errorf("the retry of a converted event was not recognized: %+v", result), err)
	}
	return nil
}

// checkFetchRate checks that a consumer of a cold partition does not spin, although it has no backoff of its own.
func (d *drillRun) checkFetchRate(ctx context.Context) error {
	const most = 200
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	return d.run.work.withKafka(func(c *kgo.Client) error {
		for failures := 0; ctx.Err() == nil; {
			if !errors.Is(fetchFirstTransfer(ctx, c), kerr.KafkaStorageError) {
				time.Sleep(100 * time.Millisecond)
			} else if failures++; failures > most {
				return fmt.Errorf("more than %d fetches of a consumer have failed in three seconds of the outage", most)
			}
		}
		return nil
	})
}

// fetchFirstTransfer sends one fetch for the beginning of the transfers' first partition, and returns its error.
func fetchFirstTransfer(ctx context.Context, c *kgo.Client) error {
	topics, err := kadm.NewClient(c).ListTopics(ctx, transferTopic)
	if err != nil {
		return err
	}
	topic := topics[transferTopic]
	request, wanted := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	request.MaxWaitMillis, request.MinBytes, wanted.PartitionMaxBytes = 500, 1, 1<<20
	request.Topics = []kmsg.FetchRequestTopic{{Topic: transferTopic, TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	response, err := request.RequestWith(ctx, c.Broker(int(topic.Partitions[0].Leader)))
	if err != nil || len(response.Topics) == 0 {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

// removeSegments fills segments with a topic that it deletes, so that the nodes remove the entries of cold records.
func (d *drillRun) removeSegments(ctx context.Context) error {
	defer time.Sleep(3 * time.Minute)
	return d.run.work.withKafka(func(c *kgo.Client) error {
		admin, value := kadm.NewClient(c), make([]byte, fillerBytes)
		_, err := admin.CreateTopic(ctx, 2, -1, nil, workTopic)
		for i := int32(0); err == nil && i < 5*simSegment/fillerBytes; i++ {
			err = c.ProduceSync(ctx, &kgo.Record{Topic: workTopic, Partition: i % 2, Value: value}).FirstErr()
		}
		_, failure := admin.DeleteTopic(ctx, workTopic)
		return errors.Join(err, failure)
	}, kgo.RecordPartitioner(kgo.ManualPartitioner()))
}

// rebuild takes the disk of one node and the indexes of the others, at first without a working tier.
func (d *drillRun) rebuild(ctx context.Context) error {
	c := d.cluster
	if err := d.removeSegments(ctx); err != nil {
		return err
	}
	ended := c.tier.failFor(storeDown, "", 3*noticedWithin)
	c.Kill(1)
	c.Disk(1).Wipe()
	err := c.Boot(1)
	time.Sleep(noticedWithin) // It waits for the tier by now, and must shut down without an error.
	err = errors.Join(err, c.Stop(1), c.AwaitQuiescence())
	<-ended
	for _, m := range c.machines[1:] {
		c.Kill(m.id)
		err = errors.Join(err, m.disk.RemoveFolders("index"), c.AwaitQuiescence())
	}
	return err
}

// deposeDuringSweep delays a leader's listing until it has the slices of the next leader.
func (d *drillRun) deposeDuringSweep(ctx context.Context) error {
	c := d.cluster
	time.Sleep(sweptWithin)
	key := c.tier.keysWith(trimmedValue(d.end - 1))[0]
	held, release := c.tier.holdNext(func(name string) bool { return name == key[:strings.LastIndexByte(key, '/')+1] })
	if err := inTurn(ctx, d.trim, held); err != nil {
		return err
	}
	leader, err := c.leader()
	if err != nil {
		return err
	}
	reconnect := c.partition(leader, c.others(leader))
	time.Sleep(noticedWithin / 2)
	err = d.produce(ctx)
	time.Sleep(coldWithin)
	release()
	time.Sleep(time.Second)
	reconnect()
	return errors.Join(err, d.awaitDeletion(ctx))
}

// writeBeforeErasure writes a person's first event, which becomes cold only after other erasures have
// sealed its segment and searched it for dead copies.
func (d *drillRun) writeBeforeErasure(ctx context.Context, p *person) error {
	w := d.run.work
	return w.withKafka(func(c *kgo.Client) error {
		const key = "remote.log.copy.disable"
		err := errors.Join(setConfig(ctx, kadm.NewClient(c), streamTopic, key, "true"), p.write(ctx, w, "first"))
		for _, other := range []*person{{stream: "sealer"}, {stream: "searcher"}} {
			err = errors.Join(err, other.write(ctx, w, "first"), other.erase(ctx, d.run, d.random, true))
		}
		return errors.Join(err, setConfig(ctx, kadm.NewClient(c), streamTopic, key, "false"))
	})
}

// eraseDuringUpload erases a cold event, and one whose upload has begun.
func (d *drillRun) eraseDuringUpload(ctx context.Context) error {
	p := &person{stream: "person"}
	time.Sleep(sweptWithin) // A new leader would not delete anything yet.
	if err := d.writeBeforeErasure(ctx, p); err != nil {
		return err
	}
	time.Sleep(coldWithin)
	held, release := d.cluster.tier.holdNext(func(key string) bool { return strings.HasSuffix(key, ".events") })
	if err := errors.Join(p.write(ctx, d.run.work, "second"), held(ctx)); err != nil {
		return err
	}
	released := time.After(markInterval + coldWithin)
	time.AfterFunc(markInterval, release)
	if err := p.eraseNow(ctx, d.run, true); err != nil {
		return err
	}
	<-released
	if err := p.check(ctx, d.run); err != nil {
		return err
	}
	return d.eraseAfterDeletion(ctx)
}

// eraseAfterDeletion erases an event that has a cold copy in a topic that was deleted just before.
func (d *drillRun) eraseAfterDeletion(ctx context.Context) error {
	const original = "original"
	p, w := &person{stream: "copied"}, d.run.work
	err := errors.Join(p.write(ctx, w, "first"), p.write(ctx, w, "second"), w.withKafka(func(c *kgo.Client) error {
		admin := kadm.NewClient(c)
		_, err := admin.CreateTopic(ctx, 1, -1, w.tieredForAdmin(nil), original)
		if err == nil {
			err = c.ProduceSync(ctx, &kgo.Record{Topic: original, Value: []byte(p.secret() + p.secret())}).FirstErr()
		}
		time.Sleep(coldWithin)
		_, failure := admin.DeleteTopic(ctx, original)
		return errors.Join(err, failure)
	}, kgo.ProducerBatchCompression(kgo.NoCompression())))
	if err != nil {
		return err
	}
	return p.eraseNow(ctx, d.run, true)
}
