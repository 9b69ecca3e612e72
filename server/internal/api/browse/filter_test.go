package browse

import (
	"testing"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

func TestSearchFindsEscapedText(t *testing.T) {
	for _, test := range []struct {
		stored, text string
		found        bool
	}{
		{`{"n":"AT\u0026T"}`, "at&t", true},
		{`{"phone":"\u002B49"}`, "+49", true},
		{`{"url":"https:\/\/example.com\/a"}`, "example.com/a", true},
		{`{"said":"a \"word\""}`, `a "word"`, true},
		{`{"path":"C:\\new\\table"}`, `C:\new\table`, true},
		{`{"lines":"a\tb\nc"}`, "a\tb\nc", true},
		{`{"n":"M\u00fcller \ud83d\ude00\/"}`, "MÜLLER 😀/", true},
		{`{"inner":"{\"n\":\"AT\\u0026T\"}"}`, "AT&T", true},
		{`{"n":"ü AT\u0026T"}`, `ü AT\u0026T`, true},
		{`C:\new \u12 \ud83d \`, `C:\new`, true},
		{`C:\dir \u12 \ud83d \`, `C:dir`, false},
		{`{"n":"AT\u0027T"}`, "AT&T", false},
	} {
		var inKey, inValue, inHeader subscription.Event
		stored := []byte(test.stored)
		inKey.Key, inValue.Value, inHeader.Headers = stored, stored, []record.Header{{Value: stored}}
		filter := Search{Text: test.text}.Filter()
		for i, e := range []*subscription.Event{&inKey, &inValue, &inHeader} {
			if got := filter(e); got != test.found || string(stored) != test.stored {
				t.Errorf("%q in %s, place %d: found is %t, and the record has %s", test.text, test.stored, i, got, stored)
			}
		}
	}
}
