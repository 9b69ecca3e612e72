package backup

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
)

// A download is repeated unless the store has done so, since even a wrong checksum may come from the transfer.
const (
	downloadAttempts = 4
	downloadPause    = 100 * time.Millisecond
)

// download returns the body of an object, and the buffer that holds it.
func download(ctx context.Context, store blob.Store, chain, key string, buffer []byte) (body, object []byte, err error) {
	for attempt := range downloadAttempts {
		if object, err = store.Get(ctx, chain+key, buffer); err == nil {
			body, err = openObject(chain, key, object)
		}
		if errors.Is(err, blob.ErrNotFound) {
			return nil, buffer, &damageError{chain + key, "is missing"}
		}
		if err == nil || errors.Is(err, ErrNewerFormat) || errors.Is(err, blob.ErrGaveUp) || attempt == downloadAttempts-1 || sleep.For(ctx, downloadPause<<attempt) != nil {
			break
		}
	}
	return body, object, err
}

func downloadJSON(ctx context.Context, store blob.Store, chain, key string, value any) error {
	body, _, err := download(ctx, store, chain, key, nil)
	if err != nil {
		return err
	}
	return parseJSON(chain+key, body, value)
}

func parseJSON(key string, body []byte, value any) error {
	if err := json.Unmarshal(body, value); err != nil {
		return &damageError{key, "is malformed: " + err.Error()}
	}
	return nil
}

// downloadAll reads ahead, and visits the objects in order with their bodies or errors. A body is valid
// until visit returns.
func downloadAll(ctx context.Context, store blob.Store, chain string, keys []string, visit func(i int, body []byte, err error) error) error {
	type result struct {
		body, buffer []byte
		err          error
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var slots [parallelism]chan result
	start := func(i int, buffer []byte) {
		if i >= len(keys) {
			return
		}
		done := make(chan result, 1)
		slots[i%parallelism] = done
		running.Go(func() { // ends with the download or with ctx
			body, buffer, err := download(ctx, store, chain, keys[i], buffer)
			done <- result{body, buffer, err}
		})
	}
	for i := range parallelism {
		start(i, nil)
	}
	for i := range keys {
		r := <-slots[i%parallelism]
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := visit(i, r.body, r.err); err != nil {
			return err
		}
		start(i+parallelism, r.buffer)
	}
	return nil
}
