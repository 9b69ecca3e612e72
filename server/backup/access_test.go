package backup_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// operator returns a client on the node's own machine, which may change users without a login.
func (c *cluster) operator() *kadm.Client {
	c.t.Helper()
	kafka, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka(1)), kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
		return c.Pipes.Host("127.0.0.1").Dial(ctx, address)
	}))
	c.check(err)
	c.t.Cleanup(kafka.Close)
	return kadm.NewClient(kafka)
}

// setUser gives a user a password, which its number of iterations identifies.
func (c *cluster) setUser(name string, iterations int32) {
	c.t.Helper()
	results, err := c.operator().AlterUserSCRAMs(c.t.Context(), nil, []kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha256, Iterations: iterations, Password: "secret"}})
	c.check(errors.Join(err, results.Error()))
}

func (c *cluster) deleteUser(name string) {
	c.t.Helper()
	results, err := c.operator().AlterUserSCRAMs(c.t.Context(), []kadm.DeleteSCRAM{{User: name, Mechanism: kadm.ScramSha256}}, nil)
	c.check(errors.Join(err, results.Error()))
}

func reading(topic string) *kadm.ACLBuilder {
	return kadm.NewACLs().Topics(topic).Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
}

func (c *cluster) createACL(acl *kadm.ACLBuilder) {
	c.t.Helper()
	_, err := c.operator().CreateACLs(c.t.Context(), acl)
	c.check(err)
}

// wantAccess compares the users and ACLs with a list such as "ann:4096, ALLOW User:ann events".
func (c *cluster) wantAccess(want string) {
	c.t.Helper()
	var got []string
	users, err := c.operator().DescribeUserSCRAMs(c.t.Context())
	c.check(err)
	for _, user := range users {
		got = append(got, fmt.Sprint(user.User, ":", user.CredInfos[0].Iterations))
	}
	all := kadm.NewACLs().AnyResource().Operations().ResourcePatternType(kadm.ACLPatternAny).Allow().AllowHosts().Deny().DenyHosts()
	results, err := c.operator().DescribeACLs(c.t.Context(), all)
	c.check(err)
	for _, result := range results {
		for _, acl := range result.Described {
			got = append(got, fmt.Sprint(acl.Permission, " ", acl.Principal, " ", acl.Name))
		}
	}
	if slices.Sort(got); strings.Join(got, ", ") != want {
		c.t.Errorf("the access is %q, want %q", got, want)
	}
}

// withUsers starts a node, and returns a time whose point has the users ann and bob.
func withUsers(t *testing.T, adjust ...func(*server.Config)) (*cluster, time.Time) {
	t.Helper()
	c := start(t, 1, adjust...)
	c.setUser("ann", 4096)
	c.setUser("bob", 4096)
	time.Sleep(lossLimit)
	defer time.Sleep(time.Second)
	return c, time.Now()
}

func (c *cluster) restoreWithRevoked(at time.Time) (*cluster, *server.Restored) {
	c.t.Helper()
	from, err := backup.Open(c.t.Context(), c.store, at)
	c.check(err)
	disk := vfs.NewMem()
	restored, err := server.Restore(c.t.Context(), from, server.RestoreConfig{Data: "data", Storage: disk, WithRevoked: true})
	c.check(err)
	node := &cluster{t: c.t, store: c.store}
	node.connect(1, func(config *server.Config) { config.Storage = disk })
	return node, restored
}

func TestRestoreRepeatsRevocations(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := withUsers(t)
		c.createACL(reading("events").Allow("User:ann", "User:bob").AllowHosts("*"))
		time.Sleep(lossLimit)
		at := time.Now()
		time.Sleep(time.Second)
		c.deleteUser("ann")
		c.setUser("bob", 5000)
		c.setUser("eve", 4096)
		_, err := c.operator().DeleteACLs(t.Context(), reading("events").Allow("User:ann").AllowHosts("*"))
		c.check(err)
		c.createACL(reading("salaries").Deny("User:bob").DenyHosts("*"))
		c.createACL(reading("events").Allow("User:eve").AllowHosts("*"))
		c.StopAll()
		c.restore(at).wantAccess("ALLOW User:bob events, DENY User:bob salaries, bob:5000")
		undone, restored := c.restoreWithRevoked(at)
		undone.wantAccess("ALLOW User:ann events, ALLOW User:bob events, ann:4096, bob:4096")
		if len(restored.Revocations) != 4 {
			t.Errorf("the restore names %v", restored.Revocations)
		}
	})
}

// The revocations may be in a later chain, or in the chain of the cluster that has replaced the point's.
func TestRevocationsFollowTheLineage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old, at := withUsers(t)
		old.deleteUser("ann")
		old.createBackup()
		old.restore(at).wantAccess("bob:4096")
		old.StopAll()
		time.Sleep(time.Second)
		c := old.restore(at, old.backUp)
		c.setUser("bob", 5000)
		time.Sleep(lossLimit)
		c.restore(at).wantAccess("bob:5000")
	})
}

// A cluster that has run beside the original, as for a drill, must not supply its passwords.
func TestDrillDoesNotChangeTheAccess(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, at := withUsers(t)
		drill := c.restore(at, c.backUp)
		time.Sleep(lossLimit)
		c.deleteUser("ann")
		time.Sleep(lossLimit)
		drill.setUser("bob", 5000)
		time.Sleep(lossLimit)
		c.restore(at).wantAccess("bob:4096")
	})
}

func TestLaterACLClosesAnOpenTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, at := withUsers(t, func(config *server.Config) { config.BrokerConfigs = map[string]string{meta.KeyAllowEveryone: "true"} })
		c.createACL(reading("events").Allow("User:bob").AllowHosts("*"))
		c.StopAll()
		c.restore(at).wantAccess("ALLOW User:bob events, ann:4096, bob:4096")
	})
}

func TestRestoreNeedsTheNewestAccess(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, at := withUsers(t)
		c.deleteUser("ann")
		c.StopAll()
		chain := c.chains()[0]
		c.check(c.store.Delete(t.Context(), chain.Name+"/points/"+chain.Points[len(chain.Points)-1].Format("20060102T150405.000Z")))
		if _, err := c.tryRestore(at); !errors.Is(err, server.ErrRevocationsUnknown) {
			t.Errorf("without the newest point: %v", err)
		}
		undone, _ := c.restoreWithRevoked(at)
		undone.wantAccess("ann:4096, bob:4096")
	})
}

// The first restore went too far back. Its cluster never had eve, so it has not revoked her access.
func TestSuccessorRevokesOnlyWhatItHad(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old, early := withUsers(t)
		old.setUser("eve", 4096)
		old.setUser("joe", 4096)
		old.createACL(reading("events").Allow("User:eve").AllowHosts("*"))
		time.Sleep(lossLimit)
		at := time.Now()
		time.Sleep(time.Second)
		old.deleteUser("joe")
		old.StopAll()
		replace := func(from time.Time, change func(*cluster)) {
			time.Sleep(time.Second)
			c := old.restore(from, old.backUp)
			change(c)
			time.Sleep(lossLimit)
			c.StopAll()
		}
		replace(early, func(c *cluster) {
			c.deleteUser("ann")
			c.setUser("bob", 5000)
		})
		old.restore(at).wantAccess("ALLOW User:eve events, bob:5000, eve:4096")

		// A revocation counts although a later cluster has never had the user.
		replace(at, func(c *cluster) { c.deleteUser("eve") })
		replace(early, func(*cluster) {})
		old.restore(at).wantAccess("ALLOW User:eve events, bob:5000")
	})
}

// The newest point does not show that its cluster has had eve for a while.
func TestRestoreListsTheAccessThatTheSuccessorLacks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old, early := withUsers(t)
		old.setUser("eve", 4096)
		old.createACL(reading("events").Allow("User:eve").AllowHosts("*"))
		time.Sleep(lossLimit)
		at := time.Now()
		old.StopAll()
		time.Sleep(time.Second)
		next := old.restore(early, old.backUp)
		next.setUser("eve", 5000)
		next.deleteUser("eve")
		next.deleteUser("ann")
		time.Sleep(lossLimit)
		next.StopAll()

		from, err := backup.Open(t.Context(), old.store, at)
		old.check(err)
		restored, err := server.Restore(t.Context(), from, server.RestoreConfig{Data: "data", Storage: vfs.NewMem()})
		old.check(err)
		if kept := restored.KeptAccess; len(kept) != 2 || !strings.HasPrefix(kept[0], "ACL ") || kept[1] != `user "eve"` {
			t.Errorf("the restore lists %q as kept, want eve and her ACL", kept)
		}
	})
}
