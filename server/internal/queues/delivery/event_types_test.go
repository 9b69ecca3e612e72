package delivery

import (
	"testing"

	"github.com/stela-db/stela/log/record"
)

func TestOtherEventTypesArePassedOver(t *testing.T) {
	typed := func(name string) record.Record {
		return record.Record{Value: []byte("v"), Headers: []record.Header{{Key: []byte("ce_type"), Value: []byte(name)}}}
	}
	p := newPartition(t)
	p.options.EventTypes = "shipped, paid"
	p.append(typed("paid"), typed("placed"), typed("stela.stream.truncated"), plain(1)[0], typed("paid.late"))
	for range 2 {
		p.failOver()
		p.expect(1, 10, Range{0, 0, 1}, Range{2, 3, 1})
	}
	p.acknowledge(1, 0, 0, Release)
	p.commit()
	p.failOver()
	if status := p.use().Status(5); status.Backlog != 3 || status.Totals != (Totals{Retried: 1, Skipped: 2}) {
		t.Errorf("the status is %+v", status)
	}
}
