package httpapi

import (
	"strings"
	"testing"
)

func TestBodyEncodings(t *testing.T) {
	const event = `{"specversion":"1.0","id":"a","type":"t","source":"/s"}`
	wide := strings.Join(strings.Split(event, ""), "\x00") + "\x00"
	for body, fails := range map[string]string{
		"\ufeff" + event:  "",
		"\xff\xfe" + wide: "not valid utf-8",
		wide:              "not json",
		strings.Replace(event, `"a"`, "\"\xe9\"", 1): "not valid utf-8",
	} {
		events, err := parseEvents([]byte(body), true)
		if fails == "" && (err != nil || len(events) != 1) || fails != "" && (err == nil || !strings.Contains(err.Error(), fails)) {
			t.Errorf("%q: got %d events, %v; want %q", body, len(events), err, fails)
		}
	}
}
