package personal

import (
	"testing"
	"time"
)

func TestCachedKeysEncryptOnlyWhileWatched(t *testing.T) {
	other, requests, now := NewTestKeys(), 0, time.Unix(1000, 0)
	k := newKeys(other.topic, func(person string) keyStream {
		requests++
		return other.stream(person)
	})
	k.now, k.watchedSince = func() time.Time { return now }, now
	encrypt(t, k, "ada", "first")
	now = now.Add(time.Hour)
	k.watchedUntil, requests = now, 0
	if encrypt(t, k, "ada", "second"); requests != 0 {
		t.Errorf("%d requests for a known person", requests)
	}
	for name, notice := range map[string]func(){
		"the watch sees the erasure": func() { k.evict("ada") },
		"the watch stalls":           func() { now = now.Add(CacheAge) },
		"the watch starts again":     func() { now = now.Add(time.Second); k.watchedSince = now },
	} {
		k.watchedUntil = now
		forget(t, other, "ada")
		notice()
		wantMail(t, other, encrypt(t, k, "ada", name), name, nil)
	}
}
