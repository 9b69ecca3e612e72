package audit

import "testing"

func TestOnlyPlainForeignOrdersMustBePlaced(t *testing.T) {
	for members, wanted := range map[string]int{`"Currency":"JPY"`: 1, `"curency":"JPY"`: 0, `"Total":6`: 0} {
		f := &fact{kind: foreignOrder, doubtful: hasFurtherMembers([]byte(`{"orderId":"1","total":5,` + members + `}`))}
		a := &auditor{orders: map[string]order{"1": {f}}}
		if a.dropRefused(); len(a.orders) != wanted {
			t.Errorf("%s: %d orders are left, want %d", members, len(a.orders), wanted)
		}
	}
}
