package httpapi

import "testing"

func TestAcceptIsWeighed(t *testing.T) {
	for accept, want := range map[string]bool{
		"":                                 false,
		"*/*":                              false,
		"text/event-stream":                true,
		"Text/Event-Stream; charset=utf-8": true,
		"text/event-stream, */*":           true,
		"text/event-stream, application/problem+json":                                     true,
		"application/cloudevents-batch+json, text/event-stream, application/problem+json": false,
		"text/event-stream,application/json":                                              false,
		"text/event-stream;q=0":                                                           false,
		"text/event-stream;q=0.5, */*":                                                    false,
		"text/event-stream;q=0.5, application/json;q=0.1, */*":                            true,
		"application/json; Q=0.9, text/event-stream":                                      true,
		"text/event-stream;q=NaN":                                                         true,
	} {
		if got := prefersToPage(accept, func(media string) bool { return media == contentEventStream }); got != want {
			t.Errorf("%q: got a subscription %t, want %t", accept, got, want)
		}
	}
	if prefersToPage("application/json, application/jsonl", isLines) || !prefersToPage("application/x-ndjson", isLines) {
		t.Error("a read of records must return lines only if they are preferred")
	}
}
