package frame_test

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// both returns a pool of each kind.
func both(keep int64) map[string]*frame.Pool {
	return map[string]*frame.Pool{"heap": frame.NewPool(keep), "mapped": frame.NewMappedPool(keep)}
}

func TestGetWithHeaderRoom(t *testing.T) {
	for name, p := range both(1 << 20) {
		t.Run(name, func(t *testing.T) { checkGetWithHeaderRoom(t, p) })
	}
}

func checkGetWithHeaderRoom(t *testing.T, p *frame.Pool) {
	for _, n := range []int{0, 1, 3583, 3584, 3585, 65_024, 65_025, 1 << 20} {
		f := p.Get(n)
		if len(f.Bytes()) != n || f.Cap() < n || len(f.BytesWithPrefix(frame.HeaderRoom)) != frame.HeaderRoom+n {
			t.Errorf("%d bytes: %d usable, capacity %d", n, len(f.Bytes()), f.Cap())
		}
		copy(f.BytesWithPrefix(64), strings.Repeat("h", 64))
		for i := range f.Bytes() {
			f.Bytes()[i] = 'b'
		}
		if room := f.BytesWithPrefix(64); string(room[:64]) != strings.Repeat("h", 64) || strings.ContainsFunc(string(room[64:]), func(r rune) bool { return r != 'b' }) {
			t.Errorf("%d bytes: room and bytes lie over each other", n)
		}
		if p.ByHandle(f.Handle()) != f {
			t.Errorf("%d bytes: the tag does not lead back", n)
		}
		f.Resize(f.Cap())
		if len(f.Bytes()) != f.Cap() {
			t.Errorf("resized to %d", len(f.Bytes()))
		}
		f.Release()
	}
}

// The bytes that are written to disk, including a header before them, are aligned to Prefix.
func TestAlignment(t *testing.T) {
	for name, p := range both(1 << 20) {
		t.Run(name, func(t *testing.T) { alignment(t, p) })
	}
}

func alignment(t *testing.T, p *frame.Pool) {
	aligned := func(b []byte) bool { return reflect.ValueOf(b).Pointer()%frame.Prefix == 0 }
	for _, n := range []int{1, 100, 4000, 5000, 9000, 33_000, 70_000, 500_000, 3 << 20} {
		for range 3 {
			f, after := p.Get(n), p.GetWithPrefix(64, n)
			if !aligned(f.Bytes()) || !aligned(after.BytesWithPrefix(64)) {
				t.Errorf("%d bytes are not aligned", n)
			}
			if len(after.Bytes()) != n || after.Cap() < n || after.Memory() < n+frame.Prefix+64 || p.ByHandle(after.Handle()) != after {
				t.Errorf("%d bytes after room: %d, capacity %d, memory %d", n, len(after.Bytes()), after.Cap(), after.Memory())
			}
			f.Release()
			after.Release() // and used again by the other kind
		}
	}
}

func TestTryGrow(t *testing.T) {
	const room = 64
	p := frame.NewPool(0)
	if p.Get(10).TryGrow(room, 20) {
		t.Error("a frame that is aligned for no header has grown")
	}
	f := p.GetWithPrefix(room, 10)
	f.Retain()
	if f.TryGrow(room, 20) {
		t.Error("a shared frame has grown")
	}
	f.Release()
	if f.TryGrow(room, f.Cap()+1) || len(f.Bytes()) != 10 {
		t.Error("a frame has grown beyond its memory")
	}
	if !f.TryGrow(room, f.Cap()) || len(f.Bytes()) != f.Cap() {
		t.Errorf("%d bytes of %d", len(f.Bytes()), f.Cap())
	}
}

func TestByHandleRejectsForeignFrames(t *testing.T) {
	p, other := frame.NewPool(0), frame.NewPool(0)
	f, g := p.Get(10), other.Get(10)
	copied := append([]byte(nil), f.Handle()...)
	for name, tag := range map[string][]byte{"nil": nil, "short": f.Handle()[:7], "long": append(copied, 0), "a copy": copied, "another pool's": g.Handle()} {
		if p.ByHandle(tag) != nil {
			t.Errorf("%s tag was found", name)
		}
	}
	f.Release()
	g.Release()
}

// The bytes of a frame do not change before its last reference is released, while other goroutines get and release frames.
func TestReferences(t *testing.T) {
	rapid.Check(t, checkReferences)
}

func checkReferences(rt *rapid.T) {
	keep := rapid.Int64Range(0, 1<<20).Draw(rt, "keep")
	kind := rapid.SampledFrom([]string{"heap", "mapped"}).Draw(rt, "kind")
	p := both(keep)[kind]
	type holding struct {
		frame *frame.Frame
		refs  int
		mark  byte
	}
	var all []holding
	for range rapid.IntRange(1, 60).Draw(rt, "steps") {
		i := 0
		if len(all) > 0 {
			i = rapid.IntRange(0, len(all)-1).Draw(rt, "which")
		}
		switch action := rapid.IntRange(0, 3).Draw(rt, "action"); {
		case action < 2 || len(all) == 0:
			f := p.Get(rapid.IntRange(1, 100_000).Draw(rt, "size"))
			mark := rapid.Byte().Draw(rt, "mark")
			f.Bytes()[0], f.Bytes()[len(f.Bytes())-1] = mark, mark
			all = append(all, holding{frame: f, refs: 1, mark: mark})
		case action == 2:
			all[i].frame.Retain()
			all[i].refs++
		default:
			all[i].frame.Release()
			if all[i].refs--; all[i].refs == 0 {
				all = append(all[:i], all[i+1:]...)
			}
		}
		for _, h := range all {
			if b := h.frame.Bytes(); b[0] != h.mark || b[len(b)-1] != h.mark {
				rt.Fatal("a frame that is held was handed out")
			}
			if p.ByHandle(h.frame.Handle()) != h.frame {
				rt.Fatal("a frame that is held is not found")
			}
		}
	}
	for _, h := range all {
		for range h.refs {
			h.frame.Release()
		}
	}
	if held := p.Bytes(); held > keep && kind == "heap" { // the other waits before it releases memory, see TestReleaseDelay
		rt.Fatalf("%d bytes are kept, limit %d", held, keep)
	}
	if p.Trim(); p.Bytes() != 0 {
		rt.Fatalf("%d bytes are kept after Trim", p.Bytes())
	}
}

// Memory from the system that comes and goes in waves is not given back between them.
func TestReleaseDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := frame.NewMappedPool(1 << 20)
		wave := func() {
			var frames []*frame.Frame
			for range 8 {
				frames = append(frames, p.Get(1<<20))
			}
			for _, f := range frames {
				f.Release()
			}
		}
		wave()
		held := p.Bytes()
		for range 10 {
			time.Sleep(time.Second)
			if wave(); p.Bytes() != held {
				t.Fatalf("%d bytes are held, and were %d before", p.Bytes(), held)
			}
		}
		if time.Sleep(10 * time.Second); p.Bytes() > 1<<20 {
			t.Errorf("%d bytes are held long after the load", p.Bytes())
		}
	})
}

func TestMisuseIsABug(t *testing.T) {
	p := frame.NewPool(0)
	mustPanic := func(what string, f func()) {
		t.Helper()
		defer func() {
			if r, _ := recover().(string); !strings.HasPrefix(r, "BUG: ") {
				t.Errorf("%s: %q", what, r)
			}
		}()
		f()
	}
	mustPanic("negative size", func() { p.Get(-1) })
	mustPanic("too large", func() { p.Get(frame.MaxBytes + 1) })
	f := p.Get(1)
	mustPanic("too much room", func() { f.BytesWithPrefix(frame.HeaderRoom + 1) })
	mustPanic("resize", func() { f.Resize(f.Cap() + 1) })
	f.Release()
	mustPanic("released twice", func() { f.Release() })
	g := p.Get(1)
	g.Release()
	mustPanic("retained after release", func() { g.Retain() })
}

func TestPoolFromManyGoroutines(t *testing.T) {
	p := frame.NewPool(1 << 20)
	var all sync.WaitGroup
	for seed := range uint64(8) {
		all.Go(func() {
			random := rand.New(rand.NewPCG(seed, 1))
			for range 500 {
				f := p.Get(1 + random.IntN(200_000))
				f.Bytes()[0] = byte(seed)
				f.Retain()
				done := make(chan struct{})
				go func() {
					defer close(done)
					if f.Bytes()[0] != byte(seed) || p.ByHandle(f.Handle()) != f {
						t.Error("the frame is another's")
					}
					f.Release()
				}()
				<-done
				f.Release()
			}
		})
	}
	all.Wait()
}
