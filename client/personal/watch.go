package personal

import (
	"context"
	"time"

	"github.com/stela-db/stela/client"
)

const watchPeriod = time.Second

// Watch follows the key topic for erasures until ctx ends. While it keeps up, Marshal encrypts with
// cached keys and sends no request for a known person. In return, a value that is encrypted within
// CacheAge after another program's Forget may use the erased key, and is then forgotten too.
// log is the client that NewKeys got. Run at most one Watch for a Keys.
func (k *Keys) Watch(ctx context.Context, log *client.Client) {
	ticker := time.NewTicker(watchPeriod)
	defer ticker.Stop()
	var seen client.Offsets
	for {
		seen = k.evictErased(ctx, log, seen)
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// evictErased removes the keys that were erased after the offsets seen from the cache. It returns
// the offsets that it has reached, or nil if it failed.
func (k *Keys) evictErased(ctx context.Context, log *client.Client, seen client.Offsets) client.Offsets {
	ctx, cancel := context.WithTimeout(ctx, CacheAge)
	defer cancel()
	asked := k.now()
	end, err := log.EndOffsets(ctx, k.topic)
	continues := err == nil && seen != nil && end.Includes(seen)
	if continues && !seen.Includes(end) {
		err = log.Replay(ctx, client.ReplayRequest{From: seen, To: end, Visit: func(r client.Record) error {
			if _, ok := r.Truncation(); ok {
				k.evict(string(r.Key))
			}
			return nil
		}})
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil {
		k.watchedUntil = time.Time{} // Marshal then reads each key, and reports what is wrong.
		return nil
	}
	if !continues {
		k.watchedSince = k.now()
	}
	k.watchedUntil = asked
	return end
}

// watchedKey returns a person's cached key if Watch would have noticed its erasure, or nil.
func (k *Keys) watchedKey(person string) *key {
	k.mu.Lock()
	defer k.mu.Unlock()
	ring := k.cache.Get(person)
	if ring == nil || ring.asked.Before(k.watchedSince) || k.now().Sub(k.watchedUntil) >= CacheAge {
		return nil
	}
	return ring.key
}
