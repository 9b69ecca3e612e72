package streams

import (
	"testing"

	"github.com/stela-db/stela/log/record"
)

func TestContentRepeats(t *testing.T) {
	content := func(contentType, value string) Content {
		headers := []record.Header{{Key: []byte(headerContentType), Value: []byte(contentType)}, {Key: []byte(headerType), Value: []byte("t")}}
		return ContentOf(&record.Record{Headers: headers, Value: []byte(value)})
	}
	const secret, again = `{"$personal":{"data":"AA=="}}`, `{"$personal":{"data":"AQ=="}}`
	for _, test := range []struct {
		storedType, stored, sent string
		want                     bool
	}{
		{"application/json", `{"a":1,"b":["ä"]}`, ` { "b": ["\u00e4"], "a": 1 }`, true},
		{"", `{"a":1}`, `{"a":1,"b":null}`, false},
		{"", `[1,2]`, `[2,1]`, false},
		{"", `9007199254740993`, `9007199254740992`, false},
		{"", `1`, `"1"`, false},
		{"", `1`, `1 2`, false},
		{"", `{}`, `[]`, false},
		{"", `1`, `{}`, false},
		{"", "\"\xfe\"", "\"\xff\"", false},
		{"text/plain", `1`, `1 `, false},
		{"", `{"to":[` + secret + `],"n":1}`, `{"to":[` + again + `],"n":1}`, true},
		{"", `{"to":` + secret + `,"n":1}`, `{"to":` + again + `,"n":2}`, false},
		{"", `{"to":` + secret + `}`, `{"to":{"$forgotten":true}}`, true},
		{structuredEvent, `{"id":"1","type":"t","data":{"a":1}}`, `{"a":1}`, true},
		{structuredEvent, `{"id":"1","type":"other","data":{"a":1}}`, `{"a":1}`, false},
	} {
		if got := content("", test.sent).Repeats(content(test.storedType, test.stored), false); got != test.want {
			t.Errorf("%s repeats %s: %t", test.sent, test.stored, got)
		}
	}
}

func TestNoSourceOrTypeRepeatsWithOtherData(t *testing.T) {
	content := func(source, eventType, value string) Content {
		headers := []record.Header{{Key: []byte(HeaderSource), Value: []byte(source)}, {Key: []byte(headerType), Value: []byte(eventType)}}
		return ContentOf(&record.Record{Headers: headers, Value: []byte(value)})
	}
	for _, source := range []string{"/services/gateway", "/me"} {
		for _, eventType := range []string{"order.submitted", "order.cancel", "order.paid"} {
			for stored, sent := range map[string]string{"1": "2", `{"total":1}`: `{"total":999}`, "text": ""} {
				if content(source, eventType, sent).Repeats(content(source, eventType, stored), false) {
					t.Errorf("%s of %s: %q repeats %q", eventType, source, sent, stored)
				}
			}
		}
	}
}

// TestReusedIDKeepsItsText pins the form in which nodes send the error.
func TestReusedIDKeepsItsText(t *testing.T) {
	const text = "event 2 has the source and id of version 70 of its stream, but another type or data; give it a new id"
	if got, ok := ParseReusedID(text); !ok || *got != (ReusedIDError{Event: 2, Version: 70}) || got.Error() != text {
		t.Errorf("got %+v", got)
	}
	if _, ok := ParseReusedID("event 2 has an id of 600 bytes"); ok {
		t.Error("another error was taken for a reused id")
	}
}
