package backup

import (
	"bytes"
	"errors"
	"testing"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

func TestOpenObject(t *testing.T) {
	object := sealObject("key", append(beginObject(nil), "body"...))
	if body, err := openObject("chain/", "key", object); err != nil || string(body) != "body" {
		t.Fatalf("%q, %v", body, err)
	}
	if _, err := openObject("chain/", "other", object); !errors.Is(err, ErrDamaged) {
		t.Errorf("under another key: %v", err)
	}
	for i := range object {
		flipped := bytes.Clone(object)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, object[:i]} {
			if _, err := openObject("chain/", "key", damaged); !errors.Is(err, ErrDamaged) {
				t.Errorf("%x: %v", damaged, err)
			}
		}
	}
	newer := beginObject(nil)
	newer[len(magic)] = slicesFormat + 1
	if _, err := openObject("chain/", "key", sealObject("key", newer)); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("in a newer format: %v", err)
	}
}

// FuzzEntries checks that whatever is accepted as entries is their encoding.
func FuzzEntries(f *testing.F) {
	f.Add(appendEntry(appendEntry(nil, log.EntryInfo{Index: 1, Term: 1, Kind: 5}, []byte("members")),
		log.EntryInfo{Index: 2, Term: 1}, record.AppendFooter(nil, nil, nil, 1)))
	f.Fuzz(func(t *testing.T, body []byte) {
		entries, err := parseEntries(nil, body)
		var again []byte
		for _, e := range entries {
			again = appendEntry(again, log.EntryInfo{Index: e.Index, Term: e.Term, Kind: e.Kind}, e.Payload)
		}
		if err == nil && !bytes.Equal(again, body) {
			t.Errorf("%x became %x", body, again)
		}
	})
}
