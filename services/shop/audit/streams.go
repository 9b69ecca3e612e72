package audit

import (
	"cmp"
	"reflect"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// visit turns a record into a fact, and applies the checks that need only its own partition.
func (a *auditor) visit(r *client.Record, late bool) {
	stream := topicKey{r.Topic, string(r.Key)}
	marker, isMarker := r.Truncation()
	if (r.Erased() || isMarker && marker.Erase && marker.Before > 0) && !a.erased[stream] {
		a.erased[stream] = true
		a.report.Erased = append(a.report.Erased, Finding{Topic: r.Topic, Stream: stream.key, Detail: "erased events were checked by type and id only"})
	}
	if isMarker {
		return
	}
	e := event.StoredEvent{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Time: r.Time}
	err := e.Decode(r.LastHeader, r.Value) // It sets the id and the type of an erased event before it fails.
	origin, _ := r.LastHeader("ce_causationorigin")
	f := &fact{
		topic: r.Topic, stream: stream.key, partition: r.Partition, offset: r.Offset, time: e.Time, late: late, erased: r.Erased(),
		kind: e.Type, id: e.ID, cause: e.Causation, origin: string(origin), correlation: cmp.Or(e.Correlation, e.ID),
	}
	if kind, _ := r.LastHeader(event.HeaderType); string(kind) == callRecord && (f.erased || e.Source == frameworkSource) {
		correlation, _ := r.LastHeader(event.HeaderCorrelation)
		f.kind, f.correlation = callRecord, string(correlation)
		a.visitChanges(f, r.Value)
		return
	}
	if e.Foreign {
		a.visitForeign(f, &e)
		return
	}
	a.report.Events++
	if f.time.After(a.newest) {
		a.newest = f.time
	}
	belongs := rules[f.kind].topic == f.topic
	switch {
	case f.erased && belongs:
		a.addErased(f)
	case f.erased:
	case err != nil:
		// The decoder's error may quote the value, which may have an address.
		a.blame(Streams, f, "cannot be decoded")
	case !belongs || e.Data == nil:
		a.blame(Streams, f, "is not an event of this topic")
	default:
		a.add(f, e.Data)
	}
}

func (a *auditor) addErased(f *fact) {
	a.checkID(f)
	if f.topic == event.InventoryEvents {
		a.warehouse(f.stream).incomplete = true
		return
	}
	f.order = f.stream
	if f.kind == orderRejected && a.orders[f.order].has(orderPlaced) {
		f.kind = idTaken
	}
	a.addToOrder(f)
}

func (a *auditor) add(f *fact, data event.Event) {
	f.setData(data)
	a.resolveStart(f)
	a.facts = append(a.facts, f)
	if id := reflect.ValueOf(data).FieldByName("OrderID"); id.IsValid() {
		f.order = id.String()
		a.addToOrder(f)
	}
	a.checkID(f)
	stream := topicKey{f.topic, f.stream}
	if partition, seen := a.partitions[stream]; !seen {
		a.partitions[stream] = f.partition
	} else if partition != f.partition {
		a.blame(Streams, f, "is apart from the stream's events in partition %d", partition)
	}
	if f.topic == event.InventoryEvents {
		a.moveStock(f, data)
	} else if f.order != f.stream {
		a.blame(Streams, f, "is in the stream of another order")
	}
	if placed, ok := data.(event.OrderPlaced); ok {
		a.checkTotal(f, placed.Lines)
	}
}

func (a *auditor) checkID(f *fact) {
	id := topicKey{f.topic, f.id}
	if other := a.byID[id]; other != nil {
		a.blame(IDs, f, "shares the id %s with %v in stream %s", f.id, other, other.stream)
		return
	}
	a.byID[id] = f
}

// addToOrder checks that an event may follow the earlier events of its stream, and adds it.
func (a *auditor) addToOrder(f *fact) {
	o, rule := a.orders[f.order], rules[f.kind]
	if first := o.find(f.kind); first != nil && !rule.repeats {
		a.blame(Streams, f, "repeats %v", first)
	}
	if other := o.find(rule.notAfter...); other != nil {
		a.blame(Streams, f, "follows %v", other)
	}
	if placed := o.find(orderPlaced); f.kind == idTaken && placed.hasData() && placed.cause == f.cause {
		a.blame(Streams, f, "rejects the submission that was placed")
	}
	unknown := f.topic == event.InventoryEvents && a.warehouse(f.stream).incomplete
	if rule.after != "" && !o.has(rule.after) && !unknown {
		a.blame(Streams, f, "has no %s before it", rule.after)
	}
	a.orders[f.order] = append(o, f)
}
