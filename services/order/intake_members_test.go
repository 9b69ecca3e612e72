package order

import (
	"fmt"
	"strings"
	"testing"
)

func TestMembersOfAnOrderFromOutside(t *testing.T) {
	for members, want := range map[string]string{
		`"customer_id":"ada"`:                   `write "customerId"`,
		`"curency":"JPY"`:                       `write "currency"`,
		`"currancy":"JPY"`:                      `write "currency"`,
		`"currency":null,"currency_code":"JPY"`: `write "currency"`,
		`"stauts":"CANCELLED"`:                  `write "status"`,
		`"Total":1`:                             "given twice",
		`"customerIp":"::1","state":"NY","totals":[{"curency":1}]`: "",
		`"customerId":"ada","customer_id":7,"currencyCode":null`:   "",
	} {
		_, err := parseForeign([]byte(`{"orderId":"1","total":5,` + members + `}`))
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", members, err, want)
		}
	}
}
