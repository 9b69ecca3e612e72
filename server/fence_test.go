package server

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// newFencedTrio has node 3 running as the successor of the two others.
func newFencedTrio(t *testing.T) *trio {
	c := newTrioWithSpare(t)
	c.stop()
	c.takeOver(3)
	c.start(3)
	wantNoStart(t, c.config(1), fenced)
	wantNoStart(t, c.config(2), fenced)
	return c
}

func wantStaysDown(t *testing.T, config Config, want string) {
	t.Helper()
	s, err := New(config)
	if err == nil {
		closeNode(t, s)
	}
	if wantErrorText(t, err, want); !MustStayDown(err) {
		t.Errorf("a supervisor would repeat the start after: %v", err)
	}
}

// The successor is down meanwhile, so nothing but the fence keeps the stale node from taking its place.
func TestRecoveryDoesNotLiftTheFence(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFencedTrio(t)
		c.stopNode(3)
		for _, config := range []RecoverConfig{{}, {TakeOver: c.takeOverAt("n1")}, {LiftFence: true}} {
			config.Data, config.Storage, config.Accept = DefaultData, c.disks[1], true
			if _, err := Recover(config); !isFenced(err) {
				t.Fatalf("the recovery %+v returns %v", config, err)
			}
		}
		if found, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[1]}); err != nil || !found.WasFenced {
			t.Errorf("the report is %+v, %v", found, err)
		}
		lock, err := lockData(c.disks[1], DefaultData) // A command is at work.
		noError(t, err)
		wantStaysDown(t, c.config(1), fenced)
		noError(t, lock.Close())
		c.start(3)
		c.wantRunning()
		c.check()
	})
}

func TestMistakenTakeOverIsUndone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFencedTrio(t)
		noError(t, LiftFence(c.disks[1], DefaultData))
		wantNoStart(t, c.config(1), fenced) // The successor still runs.
		c.stopNode(3)
		wantErrorText(t, LiftFence(c.disks[3], DefaultData), "is not fenced")
		_, err := SetAside(c.disks[3], DefaultData)
		noError(t, errors.Join(err, LiftFence(c.disks[1], DefaultData), LiftFence(c.disks[2], DefaultData)))
		c.start(1)
		c.start(2)
		c.also(func(config *Config) { config.Join = []string{"n1:1"} })
		c.start(3)
		c.ready()
		c.check()
	})
}

func TestFencedNodeReplacesALostSuccessor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFencedTrio(t)
		c.stopNode(3)
		_, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[1], Accept: true, TakeOver: c.takeOverAt("n1"), LiftFence: true})
		noError(t, err)
		c.start(1)
		c.ready()
		c.check()
		wantNoStart(t, c.config(3), fenced)
	})
}

func TestNodeWhoseDataWasSetAsideOnlyJoins(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFencedTrio(t)
		_, err := SetAside(c.disks[3], DefaultData)
		wantErrorText(t, err, "in use")
		path, err := SetAside(c.disks[1], DefaultData)
		noError(t, err)
		alone := c.config(1)
		wantStaysDown(t, alone, "--join")
		alone.Peers = nil
		wantStaysDown(t, alone, "--join")

		c.also(func(config *Config) { config.Join = []string{"n3:1"} })
		c.start(1)
		c.ready()
		c.check()
		time.Sleep(time.Minute) // The backup of a rejoin would be deleted by now.
		preview, err := PreviewRecovery(RecoverConfig{Data: path, Storage: c.disks[1]})
		noError(t, err)
		if noError(t, preview.Close()); preview.Fence == nil || !preview.Quick || fmt.Sprint(preview.Ends["t"]) != "[10]" {
			t.Errorf("%s has %+v", path, preview.Recovery)
		}
		c.stopNode(1)
		config := c.config(1)
		config.Join = nil
		closeNode(t, open(t, config))
	})
}

func TestPowerFailureWhileDataIsSetAside(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, disk := newFencedTrio(t), vfs.NewCrashableMem()
		clone(t, c.disks[1], disk, DefaultData)
		disk = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 2))})
		for _, image := range imagesDuring(disk, func(fs vfs.FS) {
			_, err := SetAside(fs, DefaultData)
			noError(t, err)
		}) {
			config := c.config(1)
			config.Storage = image
			wantStaysDown(t, config, "--")
			if _, err := SetAside(image, DefaultData); err != nil {
				wantErrorText(t, err, "has no data")
			}
			wantStaysDown(t, config, "must not found")
		}
	})
}

// withNameServer returns a network whose lookups take until a delay has passed, and then may fail.
func withNameServer(n network.Network, delay time.Duration, failure error) network.Network {
	dial, ready := n.Dial, time.Now().Add(delay)
	n.Resolve = func(ctx context.Context, _ string) error {
		select {
		case <-time.After(time.Until(ready)):
			return failure
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	n.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if err := n.Resolve(ctx, address); err != nil {
			return nil, err
		}
		return dial(ctx, address)
	}
	return n
}

func TestTakeOverWaitsForTheNameServers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		c.stopNode(3)
		time.Sleep(10 * time.Second)
		slow := &TakeOver{Network: withNameServer(c.pipes.Host("n3"), 20*time.Second, nil), SkipUnresolved: true}
		_, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[3], Accept: true, TakeOver: slow})
		wantErrorText(t, err, stillWorks)
	})
}

func TestFailedLookupIsNoEvidenceThatANodeIsGone(t *testing.T) {
	failures := map[string]error{"silent": &net.DNSError{IsTimeout: true}, "missing": &net.DNSError{IsNotFound: true}}
	eachCase(t, failures, func(t *testing.T, failure error) {
		c := newTrioWithSpare(t)
		c.stop()
		broken := withNameServer(c.pipes.Host("n3"), 0, failure)
		config := RecoverConfig{Data: DefaultData, Storage: c.disks[3], Accept: true, TakeOver: &TakeOver{Network: broken}}
		_, err := Recover(config)
		wantErrorText(t, err, "--skip-unresolved")

		c.takeOver(3) // The name service fails only before the start.
		c.also(func(config *Config) { config.Network = broken })
		wantNoStart(t, c.config(3), "create the file")
		config.TakeOver.SkipUnresolved = true
		_, err = Recover(config)
		noError(t, err)
		c.start(3)
	})
}

func TestFirstGreetingWaitsForTheNameServers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		c.stop()
		c.takeOver(3)
		c.start(3)
		config := c.config(1)
		config.Network = withNameServer(config.Network, 5*time.Second, nil)
		wantNoStart(t, config, fenced)
	})
}
