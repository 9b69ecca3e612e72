package simtest

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stela-db/stela/log/segment"
)

// fault is a type of fault. The faults of an episode happen simultaneously.
type fault struct {
	name  string
	scope scope
	calm  bool // the clients do little meanwhile
	// do starts and ends the fault, and returns a description for the log of events. An error is a violation.
	do func(c *Cluster, random *rand.Rand) (string, error)
}

// scope determines which other faults may happen at the same time.
type scope int

const (
	scopeOneNode  scope = iota // other faults may affect the other machines
	scopeDataLoss              // destroys a copy of the data: no other such fault until all nodes have recovered
	scopeAllNodes              // affects all machines: no other faults
)

// faults returns all types of faults. STELA_SIM_FAULTS selects them by name.
func faults() []fault {
	return []fault{
		{"power", scopeOneNode, false, powerOne},
		{"power-all", scopeAllNodes, false, powerAll},
		{"kill", scopeOneNode, false, killOne},
		{"kill-at-step", scopeOneNode, false, killAtStep},
		{"restart", scopeOneNode, false, restartOne},
		{"pause", scopeOneNode, false, pauseProcess},
		{"partition", scopeOneNode, false, isolate},
		{"one-way", scopeOneNode, false, partitionOneWay},
		{"slow-disk", scopeOneNode, false, slowOne},
		{"slow-disks", scopeAllNodes, false, slowAll},
		{"failing-disk", scopeOneNode, false, failingDisk},
		{"hung-disk", scopeOneNode, false, hungDisk},
		{"full-disk", scopeOneNode, false, fullOne},
		{"full-disks", scopeAllNodes, false, fullAll},
		{"clock", scopeOneNode, false, clockOne},
		{"clock-skew", scopeAllNodes, true, skewClocks},
		{"restored-backup", scopeAllNodes, true, restoreBackup},
		{"flipped-bit", scopeDataLoss, false, flipBit},
		{"lost-index", scopeOneNode, false, deleteDirectory("index")},
		{"lost-log", scopeDataLoss, false, deleteDirectory("log")},
		{"lost-votes", scopeDataLoss, false, deleteDirectory("raft")},
		{"lost-disk", scopeDataLoss, false, deleteDirectory("")},
		{"old-index", scopeOneNode, false, restoreOldDirectory("index")},
		{"old-log", scopeDataLoss, false, restoreOldDirectory("log")},
		{"old-votes", scopeDataLoss, false, restoreOldDirectory("raft")},
		{"kill-and-power", scopeAllNodes, true, killAndPower},
		{"stale-metadata", scopeAllNodes, true, staleMetadata},
	}
}

func randomLossPercent(random *rand.Rand) int { return []int{0, 0, 50, 100}[random.IntN(4)] }

func sleepRandom(random *rand.Rand, most time.Duration) {
	time.Sleep(time.Duration(random.Int64N(int64(most))))
}

// noFreeNode is returned if other faults are using all machines.
const noFreeNode = "nothing: other faults are using all machines"

func powerOne(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	percent := randomLossPercent(random)
	c.Crash(id, random, percent)
	sleepRandom(random, 30*time.Second)
	return fmt.Sprintf("node %d lost power and kept %d %% of its unsynced data", id, percent), c.Boot(id)
}

// powerAll cuts the power of all machines, often with slow syncs, so that there is unsynced data.
func powerAll(c *Cluster, random *rand.Rand) (string, error) {
	for _, m := range c.machines {
		m.slowDown(time.Duration(random.IntN(3)) * 200 * time.Millisecond)
	}
	time.Sleep(5*time.Second + time.Duration(random.IntN(1000))*time.Millisecond)
	c.CrashAll(random, func() int { return randomLossPercent(random) })
	for _, m := range c.machines {
		m.disk.Slow(0)
	}
	for _, i := range random.Perm(len(c.machines)) {
		sleepRandom(random, 5*time.Second)
		if err := c.Boot(c.machines[i].id); err != nil {
			return "all nodes lost power", err
		}
	}
	return "all nodes lost power", nil
}

// killAndPower cuts the power of all machines soon after a follower was killed and restarted, while the other one is
// disconnected. The restarted process found entries in its files that had never been synced, and the leader needs its
// confirmation of them. Clients are calm: with newer entries, the next sync would cover those in question.
func killAndPower(c *Cluster, random *rand.Rand) (string, error) {
	const slow = 400 * time.Millisecond // less than an election timeout, so that the leader stays
	leader, err := c.leader()
	if err != nil {
		return "", err
	}
	followers := slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m.id == leader })
	random.Shuffle(len(followers), func(i, j int) { followers[i], followers[j] = followers[j], followers[i] })
	killed, other := followers[0], followers[1]
	killed.disk.Slow(slow)
	reconnect := c.partition(other.id, c.others(other.id))
	select {
	case <-killed.disk.NextLogWrite():
	case <-time.After(time.Minute):
	}
	c.KillAtOnce(killed.id)
	killed.disk.Slow(0)
	if err := c.Boot(killed.id); err != nil {
		return "", err
	}
	killed.disk.Slow(5 * time.Second) // nothing else is synced until the power is cut
	sleepRandom(random, 4*time.Second)
	c.CrashAll(random, func() int { return 0 })
	killed.disk.Slow(0)
	reconnect()
	for _, m := range followers { // they may elect a leader without the third
		if err := c.Boot(m.id); err != nil {
			return "", err
		}
	}
	sleepRandom(random, 10*time.Second)
	return fmt.Sprintf("node %d was killed and restarted, then all nodes lost power", killed.id), c.Boot(leader)
}

func killOne(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	c.Kill(id)
	sleepRandom(random, 5*time.Second)
	return fmt.Sprintf("node %d was killed", id), c.Boot(id)
}

// killAtStep ends a process before a random disk operation, and sometimes again during its start.
func killAtStep(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	n, stopped := stepsAhead(random), make(chan struct{})
	c.Disk(id).StopAt(n, func() { close(stopped) })
	select {
	case <-stopped:
	case <-time.After(time.Minute):
	}
	details, err := c.killStarting(id, random)
	return fmt.Sprintf("node %d was ended before disk operation %d%s", id, n, details), err
}

// stepsAhead returns a random number with a logarithmic distribution, because critical states are often only
// a few operations away.
func stepsAhead(random *rand.Rand) int { return 1 + int(math.Exp(random.Float64()*math.Log(2000))) }

// killStarting restarts a machine up to three times and ends each process during its start or soon afterwards. Finally, it
// leaves the machine running. Reads are often slow, so that other things happen while the node restores its state.
func (c *Cluster) killStarting(id int32, random *rand.Rand) (details string, err error) {
	slow := []time.Duration{0, time.Millisecond, 50 * time.Millisecond}[random.IntN(3)]
	defer c.Disk(id).SlowReads(0, 0)
	for range random.IntN(4) {
		c.end(id, random)
		c.Disk(id).SlowReads(slow, 30*time.Second)
		if random.IntN(3) == 0 {
			if err := c.Boot(id); err != nil {
				return details, err
			}
			sleepRandom(random, 5*time.Second)
			if err := c.Stop(id); err != nil {
				return details, fmt.Errorf("stop node %d soon after its start: %w", id, err)
			}
			details += ", and stopped soon after its next start"
			continue
		}
		n, stopped := stepsAhead(random), make(chan struct{})
		c.StopNextStart(id, n, func() { close(stopped) })
		details += fmt.Sprintf(", and before operation %d of its next start", n)
		if err := c.Boot(id); err != nil && !errors.Is(err, errStopped) {
			return details, err
		}
		select {
		case <-stopped:
		case <-time.After(20 * time.Second):
		}
	}
	c.end(id, random)
	return details, c.Boot(id)
}

// end kills a machine's process or cuts its power.
func (c *Cluster) end(id int32, random *rand.Rand) {
	if random.IntN(2) == 0 {
		c.Kill(id)
	} else {
		c.Crash(id, random, randomLossPercent(random))
	}
}

func restartOne(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	if err := c.Stop(id); err != nil {
		return "", fmt.Errorf("stop node %d: %w", id, err)
	}
	sleepRandom(random, 5*time.Second)
	return fmt.Sprintf("node %d was restarted", id), c.Boot(id)
}

// pauseProcess blocks the disk and the network of a process. Unlike after SIGSTOP, its timers continue.
func pauseProcess(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	begin := time.Now()
	c.Disk(id).Pause()
	undo := c.partition(id, append(c.others(id), clientHost))
	sleepRandom(random, 9*time.Second) // less than the time after which the disk counts as hanging
	c.Disk(id).Resume()
	undo()
	return fmt.Sprintf("node %d was paused for %v", id, time.Since(begin)), nil
}

func (c *Cluster) others(id int32) []string {
	var hosts []string
	for _, m := range c.machines {
		if m.id != id {
			hosts = append(hosts, hostOf(m.id))
		}
	}
	return hosts
}

// partition blocks all messages between a machine and the given hosts until undo is called.
func (c *Cluster) partition(id int32, hosts []string) (undo func()) {
	for _, host := range hosts {
		c.Pipes.Block(hostOf(id), host)
		c.Pipes.Block(host, hostOf(id))
	}
	return func() {
		for _, host := range hosts {
			c.Pipes.Unblock(hostOf(id), host)
			c.Pipes.Unblock(host, hostOf(id))
		}
	}
}

func isolate(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	undo := c.partition(id, c.others(id))
	sleepRandom(random, time.Minute)
	undo()
	return fmt.Sprintf("node %d was disconnected from the others", id), nil
}

func partitionOneWay(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	to := c.others(id)[random.IntN(len(c.machines)-1)]
	c.Pipes.Block(hostOf(id), to)
	sleepRandom(random, time.Minute)
	c.Pipes.Unblock(hostOf(id), to)
	return fmt.Sprintf("messages from %s to %s were blocked", hostOf(id), to), nil
}

func randomDelay(random *rand.Rand) time.Duration {
	return time.Duration(1+random.IntN([]int{20, 300, 1500}[random.IntN(3)])) * time.Millisecond
}

func slowOne(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	if c.machine(id).leaving.Load() { // See slowDown.
		return fmt.Sprintf("nothing: node %d is about to shut down", id), nil
	}
	by := randomDelay(random)
	c.Disk(id).Slow(by)
	sleepRandom(random, time.Minute)
	c.Disk(id).Slow(0)
	return fmt.Sprintf("syncs of node %d took %v longer", id, by), nil
}

// slowDown delays the machine's syncs, unless its node is about to shut down. Pebble syncs with its mutex
// held while it closes, which would stop virtual time.
func (m *machine) slowDown(by time.Duration) {
	if !m.leaving.Load() {
		m.disk.Slow(by)
	}
}

func slowAll(c *Cluster, random *rand.Rand) (string, error) {
	by := randomDelay(random)
	for _, m := range c.machines {
		m.slowDown(by)
	}
	sleepRandom(random, time.Minute)
	for _, m := range c.machines {
		m.disk.Slow(0)
	}
	return fmt.Sprintf("syncs of all nodes took %v longer", by), nil
}

// failingDisk makes all syncs fail. The node must end itself, and restarts with the data that was synced.
func failingDisk(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	c.ExpectFailure(id)
	c.Disk(id).Fail()
	return fmt.Sprintf("syncs of node %d failed", id), c.awaitDeath(id, random)
}

// hungDisk makes a sync take longer than a node permits.
func hungDisk(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	c.ExpectFailure(id)
	c.Disk(id).Slow(time.Minute)
	return fmt.Sprintf("a sync of node %d hung", id), c.awaitDeath(id, random)
}

// exitsWithin is how long a node may take to notice that its disk has failed or hangs.
const exitsWithin = 40 * time.Second

func (c *Cluster) awaitDeath(id int32, random *rand.Rand) error {
	deadline := time.Now().Add(exitsWithin)
	for c.Died(id) == nil && time.Now().Before(deadline) {
		time.Sleep(500 * time.Millisecond)
	}
	c.Disk(id).Slow(0)
	c.Crash(id, random, 0)
	return c.Boot(id)
}

// freeBytesLeft returns how many bytes remain free on a full disk.
func freeBytesLeft(random *rand.Rand) int64 {
	return []int64{0, 0, 4096, 1 << 20, 40 << 20}[random.IntN(5)]
}

func fullOne(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	left := freeBytesLeft(random)
	if random.IntN(2) == 0 {
		c.Disk(id).FillExcept(left)
	} else { // when the node has checked that the next segment fits
		filled := make(chan struct{})
		c.Disk(id).FillBeforeSegment(left, filled)
		select {
		case <-filled:
		case <-time.After(time.Minute):
			c.Disk(id).FillExcept(left)
		}
	}
	sleepRandom(random, 2*time.Minute)
	c.Disk(id).Free()
	return fmt.Sprintf("node %d had %d bytes free", id, left), nil
}

func fullAll(c *Cluster, random *rand.Rand) (string, error) {
	for _, m := range c.machines {
		m.disk.FillExcept(freeBytesLeft(random))
		sleepRandom(random, 20*time.Second)
	}
	sleepRandom(random, time.Minute)
	for _, m := range c.machines {
		m.disk.Free()
	}
	return "all disks were full", nil
}

func clockOne(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	by := []time.Duration{time.Minute, 25 * time.Hour, 8 * 24 * time.Hour, 400 * 24 * time.Hour}[random.IntN(4)]
	if random.IntN(2) == 0 {
		by = -by
	}
	if !c.SetClockSkew(id, by) {
		return "a second clock would be wrong, and two of three nodes cannot know it", nil
	}
	sleepRandom(random, 2*time.Minute)
	c.SetClockSkew(id, 0)
	return fmt.Sprintf("clock of node %d off by %v", id, by), nil
}

// flipBit flips a bit in a machine's log, usually while the machine is not running.
func flipBit(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	off := random.IntN(3) > 0
	if off {
		c.Kill(id)
	}
	where, err := c.Disk(id).FlipBit(random)
	if err == nil && off {
		err = c.Boot(id)
	}
	return fmt.Sprintf("node %d: a bit flipped in %s", id, where), err
}

// deleteDirectory deletes a directory of a machine, or its whole disk if name is empty. Sometimes the process
// is ended while it starts afterwards.
func deleteDirectory(name string) func(c *Cluster, random *rand.Rand) (string, error) {
	return func(c *Cluster, random *rand.Rand) (string, error) {
		id, free := c.claim(random)
		defer free()
		if id == 0 {
			return noFreeNode, nil
		}
		c.Kill(id)
		if name == "" {
			c.Disk(id).Wipe()
		} else if err := c.Disk(id).RemoveFolders(name); err != nil {
			return "", fmt.Errorf("node %d: %w", id, err)
		}
		details, err := c.killStarting(id, random)
		return fmt.Sprintf("node %d lost its directory %q%s", id, name, details), err
	}
}

// restoreOldDirectory replaces a directory by an older copy.
func restoreOldDirectory(name string) func(c *Cluster, random *rand.Rand) (string, error) {
	return func(c *Cluster, random *rand.Rand) (string, error) {
		id, free := c.claim(random)
		defer free()
		if id == 0 {
			return noFreeNode, nil
		}
		c.end(id, random)
		backup := c.Disk(id).Backup(name)
		if err := c.Boot(id); err != nil {
			return "", err
		}
		sleepRandom(random, time.Minute)
		c.end(id, random)
		if err := c.Disk(id).Restore(backup); err != nil {
			return "", fmt.Errorf("node %d: %w", id, err)
		}
		details, err := c.killStarting(id, random)
		return fmt.Sprintf("directory %[2]s of node %[1]d was replaced by an older copy%[3]s", id, name, details), err
	}
}

// FlipBit flips a random bit in a segment and returns its location.
func (d *Disk) FlipBit(random *rand.Rand) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var paths []string
	for _, at := range d.directories("log") {
		parent := d.volume.find(at)
		for name, n := range parent.children {
			if _, ok := segment.ParseName(name); ok && n.size > 2*pageBytes {
				paths = append(paths, at+"/"+name)
			}
		}
	}
	if len(paths) == 0 {
		return "nothing: the log is empty", nil
	}
	slices.Sort(paths) // map order is random
	name := paths[random.IntN(len(paths))]
	n := d.volume.find(name)
	for range 1000 {
		offset := pageBytes + random.Int64N(n.size-pageBytes)
		if b := make([]byte, 1); n.readAt(b, offset) == 1 && b[0] != 0 { // skip zeros, which may be padding
			n.flipBit(offset, uint(random.IntN(8)))
			return fmt.Sprintf("%s at %d", name, offset), nil
		}
	}
	return "nothing: the log is empty", nil
}
