package group

import (
	"cmp"
	"time"
)

// A new coordinator does not know when a member last sent a heartbeat. If each began the session anew, a member that is gone would keep
// its partitions for as long as coordinators change faster than sessions end. So a member's silence is replicated in a few steps, and
// a heartbeat ends it. Members that send heartbeats on time cause no records.

// silenceSteps is in how many steps a session timeout is replicated at most.
const silenceSteps = 4

// startSession gives a member the rest of its session timeout from now on, and at least the time to find a new coordinator.
func (cr consumerRequest) startSession(member *consumerMember) {
	timers := cr.group.timers[member.id]
	if member.classic != nil {
		cr.timers.schedule(timers.session, cr.now.Add(member.classic.sessionTimeout))
		return
	}
	timers.silence = max(0, min(member.silence, cr.sessionTimeout()-cr.minSilenceStep()))
	cr.scheduleStep(timers)
}

func (cr consumerRequest) sessionTimeout() time.Duration {
	own, _ := cr.config.Timeouts(cr.group.id)
	return cmp.Or(own, cr.config.ConsumerSessionTimeout)
}

func (cr consumerRequest) heartbeatInterval() time.Duration {
	_, own := cr.config.Timeouts(cr.group.id)
	return cmp.Or(own, cr.config.ConsumerHeartbeatInterval)
}

func (cr consumerRequest) minSilenceStep() time.Duration {
	return 2 * cr.heartbeatInterval()
}

// scheduleStep sets the session timer to the end of the next step of silence.
func (cr consumerRequest) scheduleStep(timers *consumerTimers) {
	timeout := cr.sessionTimeout()
	step := min(max(timeout/silenceSteps, cr.minSilenceStep()), timeout-timers.silence)
	timers.silence += step
	cr.timers.schedule(timers.session, cr.now.Add(step))
}

// renewSession gives a member that has sent a heartbeat its whole session timeout.
func (cr consumerRequest) renewSession(member *consumerMember) {
	cr.group.lastHeartbeat = cr.now
	cr.startSession(cr.withSilence(member, 0))
}

// continueSession handles the session timer of a member. It reports whether the session goes on.
func (cr consumerRequest) continueSession(member *consumerMember) bool {
	timers := cr.group.timers[member.id]
	if member.classic != nil || timers.silence >= cr.sessionTimeout() {
		return false
	}
	// If no other member is heard either, the fault may be this coordinator's, and nobody waits for the partitions.
	if cr.now.Sub(cr.group.lastHeartbeat) < cr.minSilenceStep() {
		cr.withSilence(member, timers.silence)
		cr.store()
	}
	cr.scheduleStep(timers)
	return true
}

// withSilence changes the silence that is replicated, and returns the member as it is then.
func (cr consumerRequest) withSilence(member *consumerMember, silence time.Duration) *consumerMember {
	if member.silence == silence {
		return member
	}
	next := *member
	next.silence = silence
	cr.put(&next)
	return &next
}
