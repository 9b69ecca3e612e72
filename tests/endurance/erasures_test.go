package endurance

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"

	"github.com/stela-db/stela/client"
)

// keptSecrets is how many of the newest secrets are not erased yet, so that each becomes cold first.
const keptSecrets = 2

func (s *site) startErasures() workload {
	s.stela("topic", "create", "secrets", "-p", "1", "-c", "eventstore.enable=true", "-c", "compression.type=uncompressed")
	c, count := s.client(), 0
	s.discardStates = append(s.discardStates, func() { c = s.client() })
	load := s.every(time.Minute, &count, func(ctx context.Context) error {
		event := client.Event{ID: "1", Type: "told", Source: "/endurance", Data: fmt.Appendf(nil, `"number %d of the secrets"`, count)}
		_, err := c.Stream("secrets", fmt.Sprint(count)).Append(ctx, client.ExpectNone, event)
		if err == nil && count >= keptSecrets {
			_, err = c.Stream("secrets", fmt.Sprint(count-keptSecrets)).Erase(ctx, client.ExpectAny, 1)
		}
		return err
	})
	return workload{load: load, audit: func() { s.auditErasures(c, "secrets", count) }}
}

// auditErasures checks that the files have only the newest of a topic's numbered streams.
func (s *site) auditErasures(c *client.Client, topic string, count int) {
	erased := count - keptSecrets
	for n := range erased {
		s.eventually("the erasures", func(ctx context.Context) error { return c.Stream(topic, fmt.Sprint(n)).AwaitErasure(ctx, nil) })
	}
	secret, found := regexp.MustCompile(`number (\d+) of the `+topic), map[int]string{}
	for _, dir := range []string{"tier", "restored-tier", s.nodes[0].name, s.nodes[1].name, s.nodes[2].name} {
		eachFile(path(dir), func(name string, _ int64) {
			content, _ := os.ReadFile(name) // It may be deleted by now.
			for _, match := range secret.FindAllSubmatch(content, -1) {
				n, err := strconv.Atoi(string(match[1]))
				s.check(err)
				found[n] = name
			}
		})
	}
	if s.logf("erased %s: %d", topic, erased); len(found) != keptSecrets || found[erased] == "" || found[count-1] == "" {
		s.t.Errorf("the files have the %s %v, want those from %d on", topic, found, erased)
	}
}
