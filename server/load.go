package server

import (
	"runtime"
	"syscall"
	"time"
)

// busySendRate nearly fills a gigabit link, in bytes a second. Virtual machines do not tell their link's speed.
const busySendRate = 100e6

// loadMeter returns replication.Config.Load. A node is busy at half of its cores or at busySendRate.
func (s *Server) loadMeter() func() float64 {
	if s.config.SpreadLeaders {
		return nil
	}
	last, lastCPU, lastSent := time.Now(), s.cpuTime(), int64(0)
	return func() float64 {
		now, cpu, sent := time.Now(), s.cpuTime(), s.replication.Sent().Bytes.Load()+s.registry.Traffic().SentBytes
		work := max(2*(cpu-lastCPU).Seconds()/float64(runtime.GOMAXPROCS(0)), float64(sent-lastSent)/busySendRate)
		load := work / now.Sub(last).Seconds()
		last, lastCPU, lastSent = now, cpu, sent
		if s.broker.View().Access().Quotas().Count() > 0 { // Each node grants a quota, so clients rely on all of them.
			return 1
		}
		return load
	}
}

// cpuTime is that of the process. It is 0 in a simulation, whose clock has nothing to do with it.
func (s *Server) cpuTime() time.Duration {
	var usage syscall.Rusage
	if s.config.Clock != nil || syscall.Getrusage(syscall.RUSAGE_SELF, &usage) != nil {
		return 0
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
