package simtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
)

// eraseWithin limits an erasure, including the faults that delay it.
const eraseWithin = 30 * time.Minute

// A person has a stream of two events, which are erased during faults.
type person struct {
	stream   string
	erasedAt time.Time // zero until that is done
}

func (p *person) secret() string { return "secret of " + p.stream }

// write appends an event. It has the secret twice, so that one copy lies within a page of the disk.
func (p *person) write(ctx context.Context, w *Workload, id string) error {
	c := w.newClient(w.httpAddresses...)
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, eraseWithin)
	defer cancel()
	event := client.Event{ID: id, Type: "told", Source: "/sim", Data: fmt.Appendf(nil, "[%[1]q,%[1]q]", p.secret())}
	return retryCall(ctx, func(ctx context.Context) error {
		_, err := c.Stream(streamTopic, p.stream).Append(ctx, client.ExpectAny, event)
		return err
	})
}

// erase writes the second event, erases both and waits until that is done. With atOnce, the secret
// must have left all disks by then.
func (p *person) erase(ctx context.Context, r *run, random *rand.Rand, atOnce bool) error {
	if len(r.cluster.filesWith(p.secret())) == 0 && len(p.slices(r.cluster)) == 0 {
		return fmt.Errorf("no disk has the %s before its erasure", p.secret())
	}
	ctx, cancel := context.WithTimeout(ctx, eraseWithin)
	defer cancel()
	sleepRandom(random, 20*time.Second)
	if err := p.write(ctx, r.work, "second"); err != nil {
		return err
	}
	return p.eraseNow(ctx, r, atOnce)
}

// slices returns the tier's objects that have the secret.
func (p *person) slices(c *Cluster) []string {
	if c.tier == nil {
		return nil
	}
	return c.tier.keysWith(p.secret())
}

func (p *person) eraseNow(ctx context.Context, r *run, atOnce bool) error {
	c := r.work.newClient(r.work.httpAddresses...)
	defer c.Close()
	if len(p.slices(r.cluster)) > 0 {
		r.Tier["erasures of cold events"]++
	}
	stream, status := c.Stream(streamTopic, p.stream), client.Erasure{}
	err := retryCall(ctx, func(ctx context.Context) error {
		if _, err := stream.Erase(ctx, client.ExpectAny, 2); err != nil {
			return err
		}
		return stream.AwaitErasure(ctx, func(now client.Erasure) { status = now })
	})
	if err != nil {
		return fmt.Errorf("erase %s: %v: %w", p.stream, status, err)
	}
	p.erasedAt = time.Now()
	if r.logEvent("%s is erased", p.stream); atOnce {
		return p.checkDisks(r.cluster)
	}
	return p.checkTier(r.cluster)
}

// checkTier leaves the leader time for a Put that arrives after its failure, which no erasure can wait for.
func (p *person) checkTier(c *Cluster) error {
	for _, key := range p.slices(c) {
		if !c.tier.copy().late[key] || time.Since(p.erasedAt) > sweptWithin {
			return fmt.Errorf("the erased %s is in the slice %s", p.secret(), key)
		}
	}
	return nil
}

func (p *person) checkDisks(c *Cluster) error {
	if files := c.filesWith(p.secret()); len(files) > 0 {
		return fmt.Errorf("the erased %s is in %s", p.secret(), strings.Join(files, ", "))
	}
	return p.checkTier(c)
}

// check returns an error if any node serves or stores the erased data, or has forgotten the events.
func (p *person) check(ctx context.Context, r *run) error {
	for _, address := range r.work.httpAddresses {
		c := r.work.newClient(address)
		defer c.Close()
		told, err := c.ReadQuery(ctx, streamTopic, client.Query{{Types: []string{"told"}}})
		if err != nil {
			return fmt.Errorf("read the erased events: %w", err)
		}
		events := slices.DeleteFunc(told.Events, func(e client.TopicEvent) bool { return e.Key != p.stream })
		if len(events) != 2 || !events[0].Erased() || !events[1].Erased() {
			return fmt.Errorf("%s serves the erased stream %s as %+v", address, p.stream, events)
		}
		if start, err := c.Stream(streamTopic, p.stream).Start(ctx); start != 2 {
			return errors.Join(fmt.Errorf("the erased stream %s starts at version %d", p.stream, start), err)
		}
	}
	return p.checkDisks(r.cluster)
}

// filesWith returns the files of all machines that have a text within one page. It includes files
// that a power failure could bring back.
func (c *Cluster) filesWith(text string) (found []string) {
	seen, wanted := map[*inode]bool{}, []byte(text)
	var search func(path string, n *inode)
	search = func(path string, n *inode) {
		if seen[n] {
			return
		}
		if seen[n] = true; slices.ContainsFunc(n.pages, func(page []byte) bool { return bytes.Contains(page, wanted) }) {
			found = append(found, path)
		}
		for _, entries := range []map[string]*inode{n.children, n.synced} {
			for name, child := range entries {
				search(path+"/"+name, child)
			}
		}
	}
	for _, m := range c.machines {
		m.disk.mu.Lock()
		search(hostOf(m.id)+":", m.disk.volume.root)
		m.disk.mu.Unlock()
	}
	return found
}
