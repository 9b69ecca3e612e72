package main

import (
	"testing"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestTopicRestoreRepeatsNoFinishedJob(t *testing.T) {
	s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
	restore := "topic restore jobs --as jobs --from " + location
	wantJobs := func(queue, backlog string) {
		t.Helper()
		s.expect(0, "", "queue describe "+queue+" -o json", `"backlog": `+backlog+",")
		s.expect(0, "", "queue receive "+queue+" -n 1", "open")
	}
	s.expect(0, "", "topic create jobs -p 1")
	s.expect(0, "", "queue create workers -t jobs --max-deliveries 7")
	s.expect(0, "", "queue create paused -t jobs")
	s.expect(0, "delayed\n", "produce jobs --delay 1h")
	s.expect(0, "done\ndone\nopen\n", "produce jobs")
	s.expect(0, "", "queue receive workers -n 2")
	s.expect(0, "", "queue receive paused -n 2")
	s.expect(0, "", "queue delete paused")
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "queue delete workers")
	s.expect(0, "", "topic delete jobs dlq.workers")

	s.expect(1, "", restore+" -p 2", `queue "workers" would repeat finished jobs`)
	s.expect(0, "", restore, "imported 4", "groups and queues workers", "finished after its point")
	s.expect(0, "", "queue describe workers", "share.delivery.count.limit 7", "dlq.workers")
	s.expect(0, "", "topic describe dlq.workers")
	wantJobs("workers", "2")
	s.expect(1, "", "queue describe paused", "no queue")
	s.expect(0, "", "queue create paused -t jobs")
	wantJobs("paused", "2")

	// A worker has created the topic again.
	s.expect(0, "", "topic delete jobs")
	s.expect(0, "", "topic create jobs -p 1")
	s.expect(0, "", "queue alter workers -t jobs")
	s.expect(1, "", restore, "has been created again", "--append")
	s.expect(0, "", restore+" --append", "imported 2", "left out as finished 2")
	wantJobs("workers", "2")

	s.expect(0, "", "topic delete jobs")
	s.expect(0, "", restore+" --with-groups=false", "imported 4")
	s.expect(1, "", "queue receive workers -t jobs -n 1", "does not consume")
}

func TestTopicRestoreNamesThePermissionsForQueues(t *testing.T) {
	s, location := shellAt(t, testcluster.Embedded(t, 1, func(c *server.Config) { c.Auth = server.AuthOptional })), t.TempDir()
	password := s.write("password", "secret")
	restore := "topic restore jobs --as jobs --from " + location + " --user ops --password-file " + password
	s.expect(0, "", "user set ops --new-password "+password)
	s.expect(0, "", "topic create jobs -p 1")
	s.expect(0, "", "queue create workers -t jobs")
	s.expect(0, "done\nopen\n", "produce jobs")
	s.expect(0, "", "queue receive workers -n 1")
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "queue delete workers")
	s.expect(0, "", "topic delete jobs dlq.workers")

	s.expect(0, "", "acl allow ops read write create alter-configs --topic jobs")
	s.expect(0, "", "acl allow ops read create --topic dlq.workers")
	for _, needed := range [][2]string{{"Read", "read"}, {"DescribeConfigs", "describe-configs"}, {"AlterConfigs", "alter-configs"}} {
		s.expect(1, "", restore, "needs "+needed[0]+` on group "workers"`)
		s.expect(1, "", "topic describe jobs")
		s.expect(0, "", "acl allow ops "+needed[1]+" --group workers")
	}
	s.expect(0, "", restore, "groups and queues workers")
	s.expect(0, "", "queue receive workers -n 1", "open")
}
