package frameworktest

import (
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/internal/placement"
	"github.com/stela-db/stela/services/state"
)

// A service is a component with its instances. All of them take commands, and the owners of its duties do the rest.
type service struct {
	name      string
	versions  []*version // one or two
	instances []*instance
	duties    []*duty
	away      *instance       // is not in the group of a divided entity, but still takes commands
	fired     map[string]bool // timers that have run, by the version of their stream
	decisions map[decided][]decision
	routes    map[state.RecordPosition][]string // the streams that each input got first

	observer *framework.Core // of the newest version; it folds in the order of the appends and never fails
	observed int             // how many of the world's records it has seen
}

func (s *service) newest() *version { return s.versions[len(s.versions)-1] }

type version struct {
	framework.Definition

	component framework.Component
	folds     []string
	decoder   *framework.Core // any of its cores, to see where it sends an input
}

type instance struct {
	name    string
	service *service
	version *version
	core    *framework.Core
	folded  client.Offsets
	holder  *placement.Holder // nil unless the service is divided

	backwards bool // it folds the last partition first
}

func (w *World) read(core *framework.Core, visit func(tx *state.Tx)) {
	tx := core.Database().Begin()
	defer tx.Discard()
	visit(tx)
	w.check(tx.Err())
}

func (w *World) startServices(seed uint64) {
	senders := map[[2]string]any{}
	for _, r := range w.system.Calls {
		senders[[2]string{r.component, r.call}] = r.sender(seed)
	}
	for _, c := range w.system.Components {
		v := w.newVersion(c, senders)
		w.services = append(w.services, &service{
			name: v.Name, versions: []*version{v}, fired: map[string]bool{},
			decisions: map[decided][]decision{}, routes: map[state.RecordPosition][]string{},
		})
	}
	for _, c := range w.system.Upgrades {
		v := w.newVersion(c, senders)
		s := w.service(v.Name)
		s.versions = append(s.versions, v)
	}
	for _, s := range w.services {
		if w.service(s.name) != s || len(s.versions) > 2 {
			w.fail("%s may be in Components once, and in Upgrades once", s.name)
		}
		s.observer = framework.NewCore(s.newest().Definition, w.newDatabase())
		instances, duties := 2, int32(1)
		if s.isDivided() { // With three, one is neither owner nor standby.
			instances, duties = 3, partitions
		}
		for n := range instances {
			i := &instance{name: fmt.Sprintf("%s#%d", s.name, n+1), service: s, version: s.versions[0], backwards: n == 1}
			w.start(i, w.newDatabase())
			s.instances, w.instances = append(s.instances, i), append(w.instances, i)
		}
		for index := range duties {
			d := &duty{service: s, index: index, checkpoints: map[*version]client.Offsets{s.versions[0]: {}}}
			d.passTo(s.instances[0])
			s.duties, w.duties = append(s.duties, d), append(w.duties, d)
		}
	}
	w.finishMoves()
}

func (w *World) newVersion(c framework.Component, senders map[[2]string]any) *version {
	d := c.Definition()
	w.check(d.Validate())
	for i, effect := range d.Calls() {
		send := senders[[2]string{d.Name, effect.Name}]
		if send == nil {
			w.fail("a call has no stand-in: add StandIn(%q, %q, ...) to System.Calls", d.Name, effect.Name)
		}
		var err error
		d.Calls()[i], err = effect.WithSender(send)
		w.check(err)
	}
	v := &version{Definition: d.WithKeys(w.keys), component: c, folds: d.Folds}
	if len(v.folds) == 0 {
		v.folds = []string{d.Topic}
	}
	return v
}

func (w *World) newDatabase() *state.Database {
	database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "state", CacheBytes: 16 << 10})
	w.check(err)
	w.databases = append(w.databases, database)
	return database
}

// start runs an instance on a database, with nothing in its memory.
func (w *World) start(i *instance, database *state.Database) {
	if i.core = framework.NewCore(i.version.Definition, database); i.core.Outdated() {
		w.check(database.Reset())
		i.core = framework.NewCore(i.version.Definition, database)
	}
	w.check(i.core.Recover())
	tx := database.Begin()
	for _, topic := range i.version.Inputs {
		tx.SetInputTopicID(topic, topic)
	}
	i.folded, i.version.decoder = tx.Folded(), i.core
	w.check(tx.Commit())
	if i.service.isDivided() {
		stored := slices.DeleteFunc(placement.All(partitions), func(p int32) bool { return i.folded.Offset(i.version.Topic, p) == 0 })
		if i.holder = placement.NewHolder(partitions, stored); !i.version.IsDivided() {
			w.loadAll(i)
		}
	}
	w.catchUp(i)
	w.responses = slices.DeleteFunc(w.responses, func(r response) bool { return r.caller == i })
	for _, d := range i.service.duties {
		if d.owner == i {
			d.passTo(i)
		}
	}
}

// catchUp folds one partition after the other, and thus in another order than the observer.
func (w *World) catchUp(i *instance) {
	var order []partition
	for _, topic := range i.version.folds {
		for number := range int32(partitions) {
			order = append(order, partition{topic, number})
		}
	}
	if i.backwards {
		slices.Reverse(order)
	}
	for _, p := range order {
		if i.holder == nil || i.holder.IsWarm(p.number) {
			w.fold(i, p, int64(len(w.log[p])))
		}
	}
}

func (w *World) fold(i *instance, p partition, end int64) {
	w.check(i.core.Fold(slices.Clone(w.log[p][i.folded.Offset(p.topic, p.number):end])))
	i.folded.Set(p.topic, p.number, end)
}

func (w *World) crash(s step) {
	i := pick(s, w.instances)
	w.tell("%s crashes and restarts", i.name)
	w.start(i, i.core.Database())
}

func (w *World) loseDisk(s step) {
	i := pick(s, w.instances)
	w.tell("%s restarts with an empty disk", i.name)
	w.check(i.core.Database().Reset())
	w.start(i, i.core.Database())
}

func (w *World) upgrade(s step) {
	old := slices.DeleteFunc(slices.Clone(w.instances), func(i *instance) bool { return i.version == i.service.newest() })
	if len(old) == 0 {
		return
	}
	i := pick(s, old)
	w.tell("%s is upgraded", i.name)
	next := i.service.newest()
	for _, d := range i.service.duties {
		if d.start == nil {
			d.start, d.checkpoints[next] = d.checkpoints[i.version].Clone(), d.checkpoints[i.version].Clone()
		}
	}
	if i.version = next; next.StateVersion == 0 { // The upgrade is another build.
		w.check(i.core.Database().Reset())
	}
	w.start(i, i.core.Database())
}

func (w *World) saveCheckpoint(at step) {
	d := pick(at, w.duties)
	w.tell("%s saves its checkpoint", d.owner.name)
	d.checkpoints[d.owner.version] = d.read.Clone()
}

func (w *World) loseCheckpoints(at step) {
	d := pick(at, w.duties)
	w.tell("%s restarts without its checkpoints", d.owner.name)
	clear(d.checkpoints[d.owner.version])
	w.start(d.owner, d.owner.core.Database())
}
