package personal

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

type contact struct {
	ID   string
	Mail Value[string] `personal:"ID"`
}

// instance returns keys with their own cache and random nonces, on the same streams as k.
func instance(k *Keys) *Keys { return newKeys(k.topic, k.stream) }

func encrypt(t *testing.T, k *Keys, person, mail string) []byte {
	t.Helper()
	data, err := k.Marshal(t.Context(), "", contact{person, Of(mail)})
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func wantMail(t *testing.T, k *Keys, data []byte, want string, wantErr error) {
	t.Helper()
	var c contact
	got, err := "", k.Unmarshal(t.Context(), data, &c)
	if err == nil {
		got, err = c.Mail.Get()
	}
	if got != want || !errors.Is(err, wantErr) {
		t.Errorf("got %q, %v; want %q, %v", got, err, want, wantErr)
	}
}

func forget(t *testing.T, k *Keys, person string) {
	t.Helper()
	if err := k.Forget(t.Context(), person, nil); err != nil {
		t.Fatal(err)
	}
}

func TestNestedValues(t *testing.T) {
	type party struct {
		contact
		Guests []*contact
		Notes  map[string][1]Value[struct{ Text string }] `personal:"stream"`
		Next   *party
	}
	k := instance(NewTestKeys())
	in := party{
		contact: contact{"ada", Of("secret-1")}, Guests: []*contact{nil, {"bob", Of("secret-2")}, {}},
		Next: &party{Notes: map[string][1]Value[struct{ Text string }]{"n": {Of(struct{ Text string }{"secret-3"})}}},
	}
	data, err := k.Marshal(t.Context(), "eve", &in)
	if err != nil || bytes.Contains(data, []byte("secret-")) {
		t.Fatalf("%s, %v", data, err)
	}
	plain, _ := Reveal(in)
	for _, part := range []any{in.contact, in.Guests, in.Next} {
		if _, err := json.Marshal(part); !errors.Is(err, ErrPlaintext) {
			t.Errorf("Marshal or Reveal has changed its argument's %T: %v", part, err)
		}
	}
	want := string(plain)
	for _, step := range [][2]string{{"bob", `"secret-2"`}, {"eve", `{"Text":"secret-3"}`}, {"ada", `"secret-1"`}} {
		forget(t, k, step[0])
		want = strings.Replace(want, step[1], forgottenJSON, 1)
		var out party
		err := k.Unmarshal(t.Context(), data, &out)
		if got, _ := Reveal(out); err != nil || string(got) != want {
			t.Errorf("without %s: %s, %v; want %s", step[0], got, err, want)
		}
		if again, err := k.Marshal(t.Context(), "other", out); !bytes.Equal(again, data) {
			t.Errorf("stored again as %s, %v", again, err)
		}
	}
	in.Next = &in
	if _, err := k.Marshal(t.Context(), "eve", in); err == nil {
		t.Error("a cycle was encoded")
	}
}

func TestPlaintextDoesNotLeak(t *testing.T) {
	k, c := NewTestKeys(), contact{"ada", Of("secret")}
	var out strings.Builder
	fmt.Fprintf(&out, "%v %+v %#v %s %v", c, &c, c, c.Mail, struct{ hidden contact }{c})
	slog.New(slog.NewJSONHandler(&out, nil)).Info("", "contact", c, "mail", c.Mail)
	fmt.Fprint(&out, json.Unmarshal([]byte(`"secret"`), new(Value[time.Time])))
	if strings.Contains(out.String(), "secret") {
		t.Error(out.String())
	}
	for want, values := range map[error][]any{ErrPlaintext: {[]any{c}}, ErrNoPerson: {c.Mail, contact{"", c.Mail}, contact{"\xff", c.Mail}}} {
		for _, v := range values {
			if data, err := k.Marshal(t.Context(), "s", v); !errors.Is(err, want) {
				t.Errorf("%T: %s, %v", v, data, err)
			}
		}
	}
}

func TestWrongMarkings(t *testing.T) {
	type defined Value[string]
	for want, v := range map[string]any{
		"change its type to personal.Value[string]": []struct {
			Mail string `personal:"stream"`
		}{},
		"name a string field": struct {
			ID   int
			Mail Value[string] `personal:"ID"`
		}{},
		"export it":             struct{ mail Value[string] }{},
		"give the field a name": struct{ Value[string] }{},
		"as an alias":           struct{ Mail defined }{},
		"keep only one":         Value[contact]{},
	} {
		if _, err := NewTestKeys().Marshal(t.Context(), "s", v); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%T: got %v, want %q", v, err, want)
		}
	}
	if got, _ := Inspect(reflect.TypeFor[struct{ Mail Value[string] }]()); !strings.Contains(got.Unowned, "Mail") {
		t.Errorf("got %+v", got)
	}
}

func TestForgetAndReturn(t *testing.T) {
	first := NewTestKeys()
	idle, writer, now := instance(first), instance(first), time.Now()
	idle.now = func() time.Time { return now }
	old := encrypt(t, writer, "ada", "old")
	if bytes.Equal(old, encrypt(t, writer, "ada", "old")) {
		t.Error("equal values have equal ciphertexts")
	}
	wantMail(t, first, old, "old", nil)
	wantMail(t, idle, old, "old", nil)
	forget(t, first, "ada")
	wantMail(t, first, old, "", ErrForgotten)
	wantMail(t, idle, old, "old", nil)
	now = now.Add(CacheAge)
	wantMail(t, idle, old, "", ErrForgotten)

	// The writer still has the erased key in its cache, and the others have cached its absence.
	returned := encrypt(t, writer, "ada", "new")
	for _, k := range []*Keys{first, idle, writer} {
		wantMail(t, k, returned, "new", nil)
		wantMail(t, k, old, "", ErrForgotten)
	}
	if err := first.Forget(t.Context(), "bob", nil); !errors.Is(err, ErrUnknownPerson) {
		t.Errorf("got %v", err)
	}
}

// A hookedStream calls a function between a read and its response.
type hookedStream struct {
	keyStream
	hook func() error
}

func (h hookedStream) All(ctx context.Context) ([]client.Event, error) {
	events, _ := h.keyStream.All(ctx)
	return events, h.hook()
}

func hooked(k *Keys, hook func() error) *Keys {
	return newKeys(k.topic, func(person string) keyStream { return hookedStream{k.stream(person), hook} })
}

func TestConcurrentCreation(t *testing.T) {
	winner := NewTestKeys()
	var first []byte
	loser := hooked(winner, func() error {
		first = encrypt(t, winner, "ada", "first")
		return nil
	})
	wantMail(t, winner, encrypt(t, loser, "ada", "second"), "second", nil)
	wantMail(t, loser, first, "first", nil)
	if events, _ := winner.stream("ada").All(t.Context()); len(events) != 1 {
		t.Errorf("%d keys", len(events))
	}
}

func TestForgetDuringARead(t *testing.T) {
	k := NewTestKeys()
	data := encrypt(t, k, "ada", "mail")
	forgetting := false
	k = hooked(k, func() error {
		if forgetting { // Forget reads the stream too.
			return nil
		}
		forgetting = true
		return k.Forget(t.Context(), "ada", nil)
	})
	wantMail(t, k, data, "mail", nil)
	wantMail(t, k, data, "", ErrForgotten)
}

func TestFailuresAreNotForgetting(t *testing.T) {
	k, recreated := NewTestKeys(), NewTestKeys()
	data := encrypt(t, k, "ada", "mail")
	wantMail(t, hooked(k, func() error { return &client.StatusError{Status: 403} }), data, "", ErrNotPermitted)
	wantMail(t, hooked(k, func() error { return context.DeadlineExceeded }), data, "", ErrUnavailable)
	wantMail(t, recreated, data, "", ErrUnavailable)
	encrypt(t, recreated, "ada", "mail")
	wantMail(t, recreated, data, "", ErrUnavailable)
	wantMail(t, k, bytes.Replace(data, []byte(`"data":"`), []byte(`"data":"AAAA`), 1), "", ErrDamaged)
}

func TestCacheIsBounded(t *testing.T) {
	k := NewTestKeys()
	data := encrypt(t, k, "ada", "mail")
	for i := range maxCachedPersons {
		encrypt(t, k, fmt.Sprint(i), "mail")
	}
	if k.cache.Get("ada") != nil {
		t.Error("the oldest person is still cached")
	}
	wantMail(t, k, data, "mail", nil)
}

func TestValueOfAnotherKeyTopicIsNotForgotten(t *testing.T) {
	k, other := NewTestKeys(), NewTestKeys()
	other.topic = "mistyped"
	encrypt(t, k, "ada", "mail")
	forget(t, k, "ada")
	wantMail(t, k, encrypt(t, other, "ada", "mail"), "", ErrUnavailable)
}

func TestOtherStreamsAreLeftAlone(t *testing.T) {
	k := NewTestKeys()
	if _, err := k.stream("r6").Append(t.Context(), client.ExpectNone, client.Event{Type: "opened"}); err != nil {
		t.Fatal(err)
	}
	if _, err := k.Marshal(t.Context(), "", contact{"r6", Of("mail")}); err == nil {
		t.Error("a key was appended")
	}
	err := k.Forget(t.Context(), "r6", nil)
	if events, _ := k.stream("r6").All(t.Context()); err == nil || events[0].Type != "opened" {
		t.Errorf("%v, %+v", err, events)
	}
}
