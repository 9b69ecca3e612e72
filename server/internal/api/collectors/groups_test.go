package collectors

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/metrics"
)

// The number of series is limited, however many groups, topics and partitions there are, and the metrics
// report how many were omitted.
func TestGroupSeriesAreBounded(t *testing.T) {
	desc := newMetricDescs()
	told := map[*metrics.Desc]int{}
	leftOut := map[string]float64{}
	lags := map[string]float64{}
	gc := newGroupCollector(func(d *metrics.Desc, value float64, labels ...string) {
		told[d]++
		switch d {
		case desc.groupLeftOut:
			leftOut[labels[0]] = value
		case desc.groupLag, desc.groupLagMax:
			lags[fmt.Sprintf("%v %s", d == desc.groupLagMax, strings.Join(labels, " "))] = value
		}
	}, &desc)
	offsets := func(n int) []groupOffset {
		all := make([]groupOffset, n)
		for i := range all {
			all[i] = groupOffset{partition: int32(i), offset: 5, lag: int64(i)}
		}
		return all
	}
	gc.topic("a", "small", offsets(3))
	gc.topic("b", "huge", offsets(maxGroupPartitions)) // exceeds the limit together with the 3 of "small"
	gc.topic("c", "rest", offsets(maxGroupPartitions-3))
	gc.topic("d", "small", offsets(1))
	for i := range maxGroupTopics {
		gc.topic(fmt.Sprint("e", i), "t", nil)
	}
	admitted := 0
	for range maxGroups + 7 {
		if gc.allowGroup() {
			admitted++
		}
	}
	gc.collectOmitted()
	if told[desc.groupLag] != maxGroupTopics || told[desc.exporterGroupLag] != maxGroupPartitions || admitted != maxGroups {
		t.Errorf("%d topics, %d partitions, %d groups", told[desc.groupLag], told[desc.exporterGroupLag], admitted)
	}
	if lags["false a small"] != 3 || lags["true a small"] != 2 || lags["true b huge"] != maxGroupPartitions-1 {
		t.Errorf("lags of a small %v, %v, of b huge %v", lags["false a small"], lags["true a small"], lags["true b huge"])
	}
	if leftOut["group"] != 7 || leftOut["topic"] != 4 || leftOut["partition"] != maxGroupPartitions+1 {
		t.Errorf("left out %v", leftOut)
	}
}
