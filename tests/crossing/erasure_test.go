package crossing

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/version"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestErasureByBytes sends a marked event along each path that copies or quotes events, and erases it. At the
// moment when the erasure is done, no file and no interface may have the mark. The variable SEED chooses the
// marks, the codecs, the numbers of partitions and shards, and the number of other events.
func TestErasureByBytes(t *testing.T) {
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	t.Run("disks", func(t *testing.T) {
		t.Parallel()
		s := &story{t: t, cluster: testcluster.New(t, 3, "--data-shards", fmt.Sprint(2+seed%2), "--segment-bytes", "16MiB")}
		s.cluster.StartAll()
		s.followPaths(seed, diskPaths)
	})
	t.Run("tier", func(t *testing.T) {
		t.Parallel()
		newTieredStory(t).followPaths(seed, tierPaths)
	})
}

// newTieredStory starts one node with a tier. A process deletes no object in its first minute, while it looks out
// for copies of its cluster. The node therefore runs inside the test, unless the programs are another release's.
func newTieredStory(t *testing.T) *story {
	s := &story{t: t, cluster: testcluster.New(t, 1, "--data-shards", "2", "--segment-bytes", "16MiB")}
	dir, data, tier := s.cluster.Dir, s.cluster.Directory(1), s.path("tier")
	if !slices.Contains(strings.Fields(s.output("version")), version.Number) {
		s.cluster.Flags = append(s.cluster.Flags, "--tier", tier)
		s.cluster.StartAll()
		return s
	}
	s.cluster = testcluster.Embedded(t, 1, func(config *server.Config) {
		config.Data, config.Storage, config.DataShards, config.SegmentBytes = data, nil, 2, 16<<20
		config.Tier = server.Tier{Location: tier, MarkInterval: 500 * time.Millisecond}
	})
	s.cluster.Dir = dir
	return s
}

// A person has the events of one path. All her topics and queues begin with her name.
type person struct {
	*story

	name    string
	path    path
	mark    string
	random  *rand.Rand
	outside string // a directory for backups and exports, which keep erased events
}

func (s *story) followPaths(seed uint64, paths []path) {
	var people []*person
	outside := s.t.TempDir()
	for i, path := range paths {
		random := rand.New(rand.NewPCG(seed, uint64(i)))
		people = append(people, &person{s, path.name, path, fmt.Sprintf("mark%016x", random.Uint64()), random, outside})
	}
	s.eachPerson("write", people, func(p *person) { p.path.write(p) })
	s.run("backup", "create", filepath.Join(outside, "backup"))
	s.eachPerson("copy", people, func(p *person) {
		if p.path.copy != nil {
			p.path.copy(p)
		}
		if len(p.filesWith(p.mark)) == 0 {
			p.t.Error("no file has the mark before the erasure")
		}
	})
	// A stop writes the index and the snapshots, so the rows that were in memory are in files too.
	s.cluster.StopAll()
	s.cluster.StartAll()
	s.eachPerson("erase", people, (*person).eraseAndSearch)

	cluster := s.read(func(topic string) bool {
		return !slices.ContainsFunc(people, func(p *person) bool { return p.owns(topic) })
	})
	for _, p := range people {
		for _, place := range cluster.placesWith(p.mark) {
			s.t.Errorf("%s has the mark of %s", place, p.name)
		}
	}
}

// eachPerson runs a step for all people at once, so that their erasures share rounds.
func (s *story) eachPerson(step string, people []*person, visit func(*person)) {
	var visits sync.WaitGroup
	for _, p := range people {
		visits.Go(func() {
			s.t.Run(step+" "+p.name, func(t *testing.T) {
				p.story = &story{t: t, cluster: s.cluster}
				visit(p)
			})
		})
	}
	if visits.Wait(); s.t.Failed() && step != "erase" {
		s.t.FailNow()
	}
}

func (p *person) owns(topic string) bool {
	return strings.HasPrefix(strings.TrimPrefix(topic, "dlq.")+".", p.name+".")
}

func (p *person) eraseAndSearch() {
	if p.path.erase != nil {
		p.path.erase(p)
	} else {
		p.run("stream", "erase", p.name, erasedKey, "--before", "end")
	}
	if len(p.path.exempt) > 0 {
		p.removeExemptCopies()
	}
	p.wantGone("when the erasure is done")
	if p.path.revive != nil {
		p.path.revive(p)
		p.wantGone("after the attempt to bring the event back")
	}
	if text := p.output("stream", "read", p.name, keptKey); !strings.Contains(text, keptText) {
		p.t.Errorf("the other stream has lost its data: %s", text)
	}
}

// removeExemptCopies checks that the mark is left in exactly the topics that an erasure does not reach. It
// then removes them as a user would, so that the files can be searched.
func (p *person) removeExemptCopies() {
	for _, topic := range p.path.exempt {
		if len(p.read(func(name string) bool { return name == topic }).placesWith(p.mark)) == 0 {
			p.t.Errorf("the erasure has changed the copy in %s", topic)
		}
	}
	others := p.read(func(name string) bool { return p.owns(name) && !slices.Contains(p.path.exempt, name) })
	isStory := func(place string) bool { return strings.Contains(place, storyPath) } // It shows the events of all topics.
	if places := slices.DeleteFunc(others.placesWith(p.mark), isStory); len(places) > 0 {
		p.t.Errorf("besides the exempt copies, the mark is in %q", places)
	}
	p.run(append([]string{"topic", "delete"}, p.path.exempt...)...)
	p.run("stream", "append", p.name, "another", "--data", "{}")
	p.run("stream", "erase", p.name, "another", "--before", "end")
}

func (p *person) wantGone(when string) {
	p.t.Helper()
	if places := append(p.filesWith(p.mark), p.read(p.owns).placesWith(p.mark)...); len(places) > 0 {
		p.t.Errorf("%s, the mark is in:\n%s", when, strings.Join(places, "\n"))
	}
}
