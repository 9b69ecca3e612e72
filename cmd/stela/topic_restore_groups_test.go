package main

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// backUpAndDelete leaves a backup in which group billing has read the first of the three records of topic pay.
func backUpAndDelete(s *shell) (restore string) {
	location := s.t.TempDir()
	s.expect(0, "", "topic create pay -p 3")
	s.expect(0, "k:first\nk:second\nk:third\n", "produce pay -k :")
	s.expect(0, "", "consume pay --group billing --from-beginning -n 1", "first")
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "topic delete pay")
	return "topic restore pay --as pay --from " + location
}

// joinGroup returns once the group has a member, which reads another topic.
func joinGroup(t *testing.T, c *testcluster.Cluster, group kgo.Opt) (leave func()) {
	t.Helper()
	shellAt(t, c).expect(0, "1\n", "produce other")
	member, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka(1)), group, kgo.ConsumeTopics("other"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(member.Close)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := member.PollFetches(ctx).Err(); err != nil {
		t.Fatal(err)
	}
	return member.Close
}

func withoutRebalanceDelay(c *server.Config) {
	c.BrokerConfigs = map[string]string{"group.initial.rebalance.delay.ms": "0"}
}

func TestTopicRestoreRefusesGroupsWithMembers(t *testing.T) {
	c := testcluster.Embedded(t, 3, withoutRebalanceDelay)
	s := shellAt(t, c)
	restore := backUpAndDelete(s)
	leave := joinGroup(t, c, kgo.ConsumerGroup("billing"))
	s.expect(1, "", restore, `group "billing" has members`, "nothing was restored", "--with-groups=false")
	s.expect(1, "", "topic describe pay")

	s.expect(0, "", restore+" --with-groups=false", "imported 3")
	s.expect(1, "", restore, `topic pay is restored, but group "billing" is not`)
	leave()
	s.expect(0, "", "topic delete pay")
	s.expect(0, "", restore, "groups and queues billing")
	s.expect(0, "", "consume pay --group billing -n 1", "second")

	joinGroup(t, c, kgo.ConsumerGroup("billing"))
	s.expect(0, "", restore, "imported 0", "already has a position")
}

func TestTopicRestoreRefusesQueuesWithMembers(t *testing.T) {
	c := testcluster.Embedded(t, 1)
	s, location := shellAt(t, c), t.TempDir()
	s.expect(0, "", "topic create jobs other -p 1")
	s.expect(0, "", "queue create workers -t jobs -t other")
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "topic delete jobs")
	joinGroup(t, c, kgo.ShareGroup("workers"))
	s.expect(1, "", "topic restore jobs --as jobs --from "+location, `queue "workers" has members`)
	s.expect(1, "", "topic describe jobs")
}

// A consumer that starts during the restore must find its offsets, and must not keep the restore from resuming.
func TestTopicRestoreSetsOffsetsBeforeRecords(t *testing.T) {
	c := testcluster.Embedded(t, 1, withoutRebalanceDelay, func(c *server.Config) { c.Auth = server.AuthOptional })
	s := shellAt(t, c)
	password := s.write("password", "secret")
	restore := backUpAndDelete(s) + " --user ops --password-file " + password
	s.expect(0, "", "user set ops --new-password "+password)
	s.expect(0, "", "acl allow ops read create describe-configs --topic pay")
	for _, operation := range []string{"describe", "read"} {
		s.expect(1, "", restore, `needs Read on group "billing"`, "nothing was restored")
		s.expect(1, "", "topic describe pay")
		s.expect(0, "", "acl allow ops "+operation+" --group billing")
	}
	s.expect(1, "", restore, "unfinished") // The user may not write.
	s.expect(0, "", "group describe billing", "pay")

	leave := joinGroup(t, c, kgo.ConsumerGroup("billing"))
	s.expect(0, "", "acl allow ops write --topic pay")
	s.expect(0, "", restore, "imported 3")
	leave()
	s.expect(0, "", "consume pay --group billing -n 1", "second")
}

func TestTopicRestoreRefusesAnEmptyTopicWithTheOldName(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1, withoutRebalanceDelay))
	restore := backUpAndDelete(s)
	for _, partitions := range []string{"1", "3"} {
		s.expect(0, "", "topic create pay -p "+partitions)
		s.expect(1, "", restore, "has been created again", "stela topic delete pay", "--append")
		s.expect(1, "", restore+" --with-groups=false", "has been created again")
		s.expect(0, "", restore+" --append", "imported 3", `group "billing" gets no offsets`)
		s.expect(0, "", "topic delete pay")
	}
	s.expect(0, "", "topic create prepared -p 5")
	s.expect(0, "", strings.Replace(restore, "--as pay", "--as prepared", 1), "imported 3")

	// An empty topic may also be the original, or its restored copy.
	location := t.TempDir()
	s.expect(0, "", "topic create empty")
	s.expect(0, "", "backup create "+location)
	restore = "topic restore empty --as empty --from " + location
	s.expect(0, "", restore)
	s.expect(0, "", "topic delete empty")
	s.expect(0, "", restore)
	s.expect(0, "", restore)
}
