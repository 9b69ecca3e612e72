package endurance

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// newFlags returns the flags that the upgrade adds. With spread leaders, each fault hits one, and a node has
// the same work in each sample of its usage.
func newFlags(tier string) []string {
	return []string{"--tier", path(tier), "--tier-grace", "2m", "--spread-leaders"}
}

func (s *site) verifyTier(name string) {
	for _, kind := range []string{"*.records", "*.events"} {
		s.eventually("cold "+kind, func(context.Context) error {
			found, err := filepath.Glob(path(name, "shard-*", "*", kind))
			if len(found) == 0 {
				return errors.Join(errors.New("the tier has none"), err)
			}
			return nil
		})
	}
	s.stela("tier", "verify")
}

// upgrade restarts each process of the previous release, and then tiers the topics.
func (s *site) upgrade() {
	for i, p := range s.programs() {
		if filepath.Dir(p.Path) != s.previous {
			continue
		}
		s.logf("upgrade %s", p.name)
		s.stop(p)
		if p.Path = testprogram.Path(filepath.Base(p.Path)); i < len(s.nodes) {
			p.Args = append(p.Args, newFlags("tier")...)
		}
		s.start(p)
		s.awaitHealth()
		s.pause(10 * time.Second)
	}
	s.eventually("the feature level", func(ctx context.Context) error {
		text, err := testcluster.Get(ctx, s.config.Security, s.config.HTTP[0]+"/v1/cluster")
		if !regexp.MustCompile(fmt.Sprintf(`"featureLevel": *%d\b`, server.FeatureLevel)).Match(text) {
			return errors.Join(errors.New("it has not risen"), err)
		}
		return nil
	})
	s.stela(strings.Fields(`topic alter records pairs jobs results secrets accounts transfers
		order-commands order-events payment-events inventory-events shipping-events
		-c remote.storage.enable=true -c local.retention.ms=30000 -c segment.ms=60000`)...)
}

func (s *site) injectFaults() {
	random, began, replaced := rand.New(rand.NewPCG(*seed, 0)), time.Now(), false
	mortals := slices.DeleteFunc(slices.Clone(s.clients), func(p *program) bool { return p.spared })
	for time.Since(began) < *length {
		lasts := time.Duration(1+random.IntN(12)) * time.Second
		switch n, kind := s.nodes[random.IntN(len(s.nodes))], random.IntN(8); {
		case !replaced && time.Since(began) > *length/3:
			s.replaceNode()
			replaced = true
		case kind < 2:
			s.killFor(lasts, s.nodes[1+kind].program)
		case kind == 2:
			s.killFor(lasts, s.nodes[1].program, s.nodes[2].program)
		case kind == 3:
			s.logf("freeze %s for %s", n.name, lasts)
			n.running.Signal(syscall.SIGSTOP)
			s.pause(lasts)
			n.running.Signal(syscall.SIGCONT)
		case kind == 4:
			s.logf("cut the clients' connections to %s for %s", n.name, lasts)
			s.cutFor(lasts, n.kafka, n.http)
		case kind == 5:
			s.logf("cut the nodes' connections to %s for %s", n.name, lasts)
			s.cutFor(lasts, n.raft)
		default:
			s.killFor(lasts, mortals[random.IntN(len(mortals))])
		}
		s.awaitHealth()
		s.pause(15 * time.Second)
		s.sampleUsage()
	}
}

func (s *site) killFor(lasts time.Duration, programs ...*program) {
	for _, p := range programs {
		s.logf("kill %s for %s", p.name, lasts)
		p.kill()
	}
	s.pause(lasts)
	for _, p := range programs {
		s.start(p)
	}
}

func (s *site) cutFor(lasts time.Duration, relays ...*relay) {
	for _, r := range relays {
		r.cut()
	}
	s.pause(lasts)
	for _, r := range relays {
		r.connect(s.t.Context())
	}
}

// replaceNode gives the third machine's addresses for clients to a node with a new number.
func (s *site) replaceNode() {
	n := s.nodes[2]
	s.logf("replace %s", n.name)
	n.kill()
	s.check(os.RemoveAll(path(n.name)))
	s.stela("cluster", "remove", fmt.Sprint(n.number))
	n.number, n.raft, n.program = 4, newRelay(s.t), s.newProgram("node-4", n.Path)
	s.startNode(n, append(newFlags("tier"), "--join", s.nodes[0].raft.address)...)
	s.awaitReady(n.http.target + "/health/ready")
}

func (s *site) awaitReady(resource string) {
	s.eventually(resource, func(ctx context.Context) error {
		_, err := testcluster.Get(ctx, s.config.Security, resource)
		return err
	})
}

// restore follows the manual. After a clean stop, the backup has all that was acknowledged.
func (s *site) restore() {
	s.logf("stop everything, and restore the backup")
	for _, p := range slices.Backward(s.programs()) {
		s.stop(p)
	}
	for _, name := range []string{"tier", s.nodes[0].name, s.nodes[1].name, s.nodes[2].name} {
		s.check(os.RemoveAll(path(name)))
	}
	s.run(testprogram.Path("stela"), "restore", "--from", path("backup"), "--data", path(s.nodes[0].name), "--tier", path("restored-tier"))
	var join []string
	for _, n := range s.nodes {
		s.startNode(n, append(newFlags("restored-tier"), join...)...)
		s.awaitReady(n.http.target + "/health/ready")
		join = []string{"--join", s.nodes[0].raft.address}
	}
	s.awaitHealth()
	s.stela("cluster", "config", "set", "log.retention.paused=false")
	for _, discard := range s.discardStates {
		discard()
	}
	for _, p := range s.clients {
		s.start(p)
	}
}
