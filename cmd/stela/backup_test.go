package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestBackupAndRestoreCommands(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, "--auth", "optional")
	c.StartAll()
	s, location := shellAt(t, c.Cluster), filepath.Join(t.TempDir(), "backups")
	s.expect(0, "", "topic create orders")
	s.expect(0, "before\n", "produce orders")
	s.expect(0, "secret\n", "user set alice")
	s.expect(0, "", "acl allow alice read --topic invoices")
	s.expect(1, "", "backup list "+location, "no backup is stored")
	s.expect(0, "", "backup create "+location, "point 20")
	s.expect(0, "after\n", "produce orders")
	s.expect(0, "", "backup list "+location, "single")
	s.expect(0, "", "backup verify "+location)

	restore := "restore --from " + location + " --data " + c.Directory(1)
	s.expect(1, "", restore, "is not empty")
	c.StopAll()
	s.expect(1, "", restore, "is not empty")
	if err := os.RemoveAll(c.Directory(1)); err != nil {
		t.Fatal(err)
	}
	s.expect(1, "", restore+" --at 2001-01-01", "the earliest point is 20")
	s.expect(0, "", restore, "point 20", "repeat the revocations that came after")
	c.StartAll()
	c.wantRecords("orders", 1)
	s.expect(0, "", "user list", "alice")
	s.expect(0, "", "acl list", "User:alice READ TOPIC invoices")
	s.expect(0, "", "cluster config get log.retention.paused", "log.retention.paused true")
	s.expect(0, "", "cluster config set log.retention.paused=false")
}

func TestWrongBackupSettings(t *testing.T) {
	s := newShell(t)
	serve := "serve --data " + t.TempDir() + " "
	for line, want := range map[string]string{
		"restore --data new":                       "name the backup with --from",
		"restore --from old --data new --at=":      "--at is empty",
		"restore --from old --data new --at soon":  "soon",
		"backup list s3:/bucket/prefix":            "needs two slashes",
		"backup list ftp://127.0.0.1/backups":      "name a directory or s3://",
		"backup list s3://key:secret@bucket/a":     "set AWS_ACCESS_KEY_ID",
		serve + "--backup-retention 7d":            "has no effect without a backup",
		serve + "--backup b --backup-retention 1s": "at least 5m",
	} {
		if _, status := s.run("", line); status == 0 {
			t.Errorf("stela %s succeeds", line)
		} else {
			s.expect(status, "", line, want)
		}
	}
}
