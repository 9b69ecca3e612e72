package backup

import (
	"bytes"
	"context"
	"io"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/blob"
)

// minWideningRate is the speed of an upload, in bytes per second, below which the link counts as full. More
// uploads would then only slow each other down.
const minWideningRate = 4 << 20

// uploads stores the objects of a chain in parallel, with a bounded number of buffers. It is used by one
// goroutine, which must call wait in the end.
type uploads struct {
	ctx     context.Context
	store   blob.Putter
	chain   string // the directory
	began   time.Time
	buffers chan []byte // that are not in use
	running sync.WaitGroup

	mu    sync.Mutex // guards the fields below
	err   error      // of the first upload that failed
	extra int        // the buffers that may still be added; the channel has room for them
}

func newUploads(ctx context.Context, store blob.Putter, chain string) *uploads {
	return newWideningUploads(ctx, store, chain, 0)
}

// newWideningUploads returns uploads that add up to extra buffers once they have taken pacedTime.
func newWideningUploads(ctx context.Context, store blob.Putter, chain string, extra int) *uploads {
	u := &uploads{ctx: ctx, store: store, chain: chain, began: time.Now(), buffers: make(chan []byte, parallelism+extra), extra: extra}
	for range parallelism {
		u.buffers <- nil
	}
	return u
}

// begin returns the start of an object, which the caller extends and passes to put or discard. It waits
// while all buffers are being uploaded.
func (u *uploads) begin() []byte { return beginObject(<-u.buffers) }

func (u *uploads) discard(object []byte) { u.buffers <- object }

// put seals an object and uploads it in the background. It returns the error of an earlier upload.
func (u *uploads) put(key string, object []byte) error {
	object = sealObject(key, object)
	return u.start(u.chain+key, object)
}

// start is put for a sealed object with its full key.
func (u *uploads) start(key string, object []byte) error {
	if err := u.failure(); err != nil {
		u.discard(object)
		return err
	}
	u.running.Go(func() { // ends with the upload
		defer u.discard(object)
		if err := u.send(u.ctx, key, object); err != nil {
			u.mu.Lock()
			defer u.mu.Unlock()
			if u.err == nil {
				u.err = err
			}
		}
	})
	return nil
}

// send stores an object, and adds a buffer if the uploads are late although this one was fast. Any goroutine may call it.
func (u *uploads) send(ctx context.Context, key string, object []byte) error {
	start := time.Now()
	if err := u.store.Put(ctx, key, object); err != nil {
		return err
	}
	isFast := float64(len(object)) >= minWideningRate*time.Since(start).Seconds()
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.extra > 0 && isFast && time.Since(u.began) >= pacedTime {
		u.extra--
		u.buffers <- nil
	}
	return nil
}

// putAfterAll stores an object with JSON once all earlier ones are stored, and waits for it.
func (u *uploads) putAfterAll(key string, value any) error {
	if err := u.wait(); err != nil {
		return err
	}
	object := u.begin()
	if p, isPoint := value.(*Point); isPoint && (p.SliceBytes > 0 || p.LacksSlices()) {
		object = needsSlices(object)
	}
	if err := u.put(key, appendJSON(object, value)); err != nil {
		return err
	}
	return u.wait()
}

// wait returns when all uploads have ended.
func (u *uploads) wait() error {
	u.running.Wait()
	return u.failure()
}

func (u *uploads) failure() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.err != nil {
		return u.err
	}
	return u.ctx.Err()
}

// appendFrom fills an object from a reader, until the reader ends or the object is full.
func appendFrom(object []byte, r io.Reader) ([]byte, error) {
	b := bytes.NewBuffer(object)
	_, err := b.ReadFrom(io.LimitReader(r, objectBytes))
	return b.Bytes(), err
}
