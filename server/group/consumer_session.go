package group

import "time"

// A new coordinator does not know when a member last sent a heartbeat. If each began the session anew, a member that is gone would keep
// its partitions for as long as coordinators change faster than sessions end. So a member's silence is replicated in a few steps, and
// a heartbeat ends it. Members that are alive cause no records.

// silenceSteps is in how many steps a session timeout is replicated at most.
const silenceSteps = 4

// startSession gives a member the rest of its session timeout from now on.
func (cr consumerRequest) startSession(member *consumerMember) {
	cr.timers.schedule(cr.group.timers[member.id].session, cr.now.Add(cr.nextSilence(member)))
}

// nextSilence returns after how long a member's session timer fires.
func (cr consumerRequest) nextSilence(member *consumerMember) time.Duration {
	timeout, interval := cr.config.ConsumerSessionTimeout, cr.config.ConsumerHeartbeatInterval
	switch {
	case member.classic != nil:
		return member.classic.sessionTimeout
	case !cr.config.ReplicatesSilence():
		return timeout
	case member.silence >= timeout: // the former coordinator had a longer one
		return interval
	}
	return min(max(timeout/silenceSteps, 2*interval), timeout-member.silence)
}

// renewSession gives a member that has sent a heartbeat its whole session timeout.
func (cr consumerRequest) renewSession(member *consumerMember) {
	cr.startSession(cr.withSilence(member, 0))
}

// onSilence handles the session timer of a member: it is removed, or has been silent for another step.
func (cr consumerRequest) onSilence(member *consumerMember) {
	silence := member.silence + cr.nextSilence(member)
	if member.classic != nil || silence >= cr.config.ConsumerSessionTimeout {
		cr.remove(member)
		return
	}
	cr.startSession(cr.withSilence(member, silence))
}

func (cr consumerRequest) withSilence(member *consumerMember, silence time.Duration) *consumerMember {
	if member.silence == silence {
		return member
	}
	next := *member
	next.silence = silence
	cr.put(&next)
	return &next
}
