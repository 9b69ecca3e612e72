package audit

import "testing"

func TestForeignOrdersMustBePlacedUnlessMisspelled(t *testing.T) {
	for members, wanted := range map[string]int{
		`"Currency":"JPY"`: 1, `"curency":"JPY"`: 0, `"Total":6`: 0, `"stauts":"x"`: 0, `"customer_id":"ada"`: 0,
		`"currency":null,"currency_code":"JPY"`: 0, `"customerId":"ada","customer_id":7`: 1, `"curency":null`: 1,
		`"shipTo":{}`: 0, `"shipping_address":"Cork"`: 0, `"shipTo":null,"shipping":5`: 1,
		`"note":"a","note":"b"`: 1, `"state":"NY","totals":[{"curency":1}]`: 1,
	} {
		f := &fact{kind: foreignOrder, doubtful: hasDoubtfulMembers([]byte(`{"orderId":"1","total":5,` + members + `}`))}
		a := &auditor{orders: map[string]order{"1": {f}}}
		if a.dropRefused(); len(a.orders) != wanted {
			t.Errorf("%s: %d orders are left, want %d", members, len(a.orders), wanted)
		}
	}
}
