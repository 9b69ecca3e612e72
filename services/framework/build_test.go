package framework

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/web"
)

// A kiosk is a build of an entity and a read model that multiply what they count by a factor.
type kiosk struct {
	build           string
	factor, version int
	isDivided       bool
	onlyReads       bool          // leaves out the entity
	folds           *atomic.Int64 // may be nil
}

type kioskEntry struct {
	Cents int
	Note  string
}

func (r kiosk) release() auction {
	fold := func(s *kioskEntry, e kioskEntry) {
		if s.Cents, s.Note = s.Cents+r.factor*e.Cents, e.Note; r.folds != nil {
			r.folds.Add(1)
		}
	}
	c, m := NewEntity[kioskEntry]("kiosks"), NewReadModel[kioskEntry]("takings")
	if c.SetTopic("kiosks", 1); r.isDivided {
		c.Divide()
	}
	Event(c, "taken", fold)
	Command(c, "take", func(d *Decider, _, e kioskEntry) error { return d.Append(e) })
	Project(m, "kiosks", "taken", nil, fold)
	Index(m, "by-note", func(s kioskEntry) (string, int) { return s.Note, s.Cents })
	c.SetStateVersion(r.version)
	m.SetStateVersion(r.version)
	all := []Component{c, m}
	if r.onlyReads {
		all = all[1:]
	}
	return auction{build: r.build, arrange: func([]Component) []Component { return all }}
}

func (h *house) take(stream string, e kioskEntry) {
	h.t.Helper()
	_, err := h.instances[0].Load().ops.web.Do(h.t.Context(), web.Call{
		Method: http.MethodPost, Path: "/kiosks/" + stream + "/take", Headers: map[string]string{"Idempotency-Key": rand.Text()}, Body: e,
	})
	h.must(err)
	time.Sleep(time.Second)
}

// expectKiosk deploys a build on the first instance's disk, and checks stream a and the status of both components.
func (h *house) expectKiosk(r kiosk, cents int, kept string) {
	h.t.Helper()
	h.must(h.deploy(0, r.release(), true))
	ops := h.instances[0].Load().ops
	for _, d := range definitionsOf(h.instances[0].Load().components) {
		name := d.Name
		var got kioskEntry
		_, err := ops.web.Do(h.t.Context(), web.Call{Path: "/" + name + "/a", Into: &got})
		h.must(err)
		status, err := ops.Component(name).Status(h.t.Context())
		h.must(err)
		if got.Cents != cents || !strings.Contains(status.KeptAcrossBuilds, kept) || kept == "" && status.KeptAcrossBuilds != "" {
			h.t.Errorf("%+v: %s has %d and says %q, want %d and %q", r, name, got.Cents, status.KeptAcrossBuilds, cents, kept)
		}
	}
}

func (h *house) expectKioskPlan(r kiosk, want string) {
	h.t.Helper()
	if plan := h.plan(r.release()); !strings.Contains(plan, want) || !strings.HasSuffix(plan, "status 0\n") {
		h.t.Errorf("%+v: the plan lacks %q:\n%s", r, want, plan)
	}
}

func TestAnotherBuildFoldsAgain(t *testing.T) {
	for _, isDivided := range []bool{false, true} {
		withHouse(t, func(h *house) {
			var folds atomic.Int64
			buggy, fixed := kiosk{build: "1", factor: -1, isDivided: isDivided}, kiosk{build: "2", factor: 1, isDivided: isDivided, folds: &folds}
			h.must(h.deploy(0, buggy.release(), false))
			h.take("a", kioskEntry{Cents: 5})
			h.take("a", kioskEntry{Cents: 2})
			h.expectKioskPlan(fixed, "each instance of a new build folds 4 events (kiosks 2, takings 2)\n")
			h.expectKiosk(fixed, 7, "")
			h.verifyFirstState()
			folds.Store(0)
			if h.expectKiosk(fixed, 7, ""); folds.Load() != 0 {
				h.t.Errorf("a restart of the same build has made %d folds", folds.Load())
			}
			h.expectKiosk(buggy, -7, "")
		})
	}
}

// verifyFirstState lets the first instance rebuild its components, which leaves a copy of each state on its disk.
func (h *house) verifyFirstState() {
	h.t.Helper()
	second := h.instances[1].Swap(h.instances[0].Load())
	defer h.instances[1].Store(second)
	h.verifyStates()
}

func TestStateVersionKeepsAStateAcrossBuilds(t *testing.T) {
	withHouse(t, func(h *house) {
		h.must(h.deploy(0, kiosk{build: "1", factor: 1, version: 1}.release(), false))
		h.take("a", kioskEntry{Cents: 5})
		h.expectKioskPlan(kiosk{version: 1}, "folds 0 events\nkiosks keeps its state across builds: if a fold has changed, raise SetStateVersion\n")
		h.expectKiosk(kiosk{build: "2", factor: 2, version: 1}, 5, "SetStateVersion")
		h.expectKioskPlan(kiosk{version: 2}, "folds 2 events")
		h.expectKiosk(kiosk{build: "3", factor: 3, version: 2}, 15, "SetStateVersion")
		h.expectKioskPlan(kiosk{}, "folds 2 events")
		h.expectKiosk(kiosk{build: "4", factor: 4}, 20, "")
	})
}

func TestStateStaysIfTheLogCannotRebuildIt(t *testing.T) {
	for _, version := range []int{0, 1} {
		withHouse(t, func(h *house) {
			kafka, err := kgo.NewClient(kgo.SeedBrokers("n:9092"), kgo.Dialer(h.dial))
			h.must(err)
			defer kafka.Close()
			ctx, admin := h.t.Context(), kadm.NewClient(kafka)
			_, err = admin.CreateTopic(ctx, 1, 1, map[string]*string{"retention.ms": new("-1")}, "kiosks")
			h.must(err)
			for _, value := range []string{`{"Cents":5,"Note":""}`, `{"Cents":2,"Note":""}`} {
				headers := []kgo.RecordHeader{{Key: "ce_type", Value: []byte("taken")}}
				h.must(kafka.ProduceSync(ctx, &kgo.Record{Topic: "kiosks", Key: []byte("a"), Value: []byte(value), Headers: headers}).FirstErr())
			}
			first, next := kiosk{build: "1", factor: 1, version: version, onlyReads: true}, kiosk{build: "2", factor: 2, onlyReads: true}
			h.must(h.deploy(0, first.release(), false))
			if version == 0 {
				setPolicy := func(policy string) {
					_, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "cleanup.policy", Value: &policy}}, "kiosks")
					h.must(err)
				}
				setPolicy("compact")
				h.expectKioskPlan(next, "takings keeps its state across builds")
				h.expectKiosk(next, 7, "the log does not keep")
				setPolicy("delete")
			}
			deleted, err := admin.DeleteRecords(ctx, kadm.Offsets{"kiosks": {0: {Topic: "kiosks", At: 1}}})
			h.must(errors.Join(err, deleted.Error()))

			h.expectKioskPlan(next, "takings keeps its state across builds, because the log does not keep all its events")
			h.expectKiosk(next, 7, "the log does not keep")
			h.expectKiosk(next, 7, "the log does not keep")
			h.expectKiosk(first, 7, "kept across builds")
			if err := h.deploy(0, kiosk{build: "3", version: 2, onlyReads: true}.release(), true); err == nil {
				h.t.Error("a release with another version has started")
			}
			h.expectKiosk(next, 7, "the log does not keep")
		})
	}
}

// filesWith returns the files below a directory that contain a text.
func (h *house) filesWith(disk vfs.FS, dir, text string) (found []string) {
	names, _ := disk.List(dir)
	for _, name := range names {
		path := disk.PathJoin(dir, name)
		if info, err := disk.Stat(path); err == nil && info.IsDir() {
			found = append(found, h.filesWith(disk, path, text)...)
		} else if file, err := disk.Open(path); err == nil {
			data, _ := io.ReadAll(file)
			if file.Close(); bytes.Contains(data, []byte(text)) {
				found = append(found, path)
			}
		}
	}
	return found
}

func TestFilesLoseErasedData(t *testing.T) {
	for name, around := range map[string]func(h *house, erase func()){
		"running": func(_ *house, erase func()) { erase() },
		"rebuilt": func(h *house, erase func()) { h.verifyFirstState(); erase() },
		"stopped": func(h *house, erase func()) { h.stop(0); erase(); h.must(h.deploy(0, kiosk{}.release(), true)) },
		"restarted before the purge": func(h *house, erase func()) {
			erase()
			time.Sleep(time.Second)
			h.must(h.deploy(0, kiosk{}.release(), true))
		},
		"replaced by another build": func(h *house, erase func()) {
			h.stop(0)
			erase()
			h.must(h.deploy(0, kiosk{build: "2"}.release(), true))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHouse(t, func(h *house) {
				earlier, erased, kept := rand.Text(), rand.Text(), rand.Text()
				h.must(h.deploy(0, kiosk{}.release(), false))
				h.take("a", kioskEntry{Note: earlier})
				h.must(h.deploy(0, kiosk{}.release(), true)) // The first note is now in a table, and the second only in Pebble's log.
				h.take("a", kioskEntry{Note: erased})
				h.take("b", kioskEntry{Note: kept})
				around(h, func() {
					_, err := h.log.Stream("kiosks", "a").Erase(h.t.Context(), client.ExpectAny, 2)
					h.must(err)
				})
				time.Sleep(time.Minute)
				disk := h.instances[0].Load().disk
				if files := append(h.filesWith(disk, "data", earlier), h.filesWith(disk, "data", erased)...); files != nil {
					h.t.Errorf("the erased notes are in %v", files)
				}
				if h.filesWith(disk, "data", kept) == nil {
					h.t.Error("the search does not find the note that was kept")
				}
			})
		})
	}
}
