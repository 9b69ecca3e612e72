package queue

import (
	"slices"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A Repair is what a declaration does so that its queue can store dead letters again. The zero value does nothing.
type Repair struct {
	Topic        string            // the queue's dead-letter topic
	CreatesTopic bool              // That topic has been deleted.
	Sponsor      *meta.Sponsorship // nil if the present sponsor stays
}

// PlanRepair returns the repairs that a queue needs and the caller may make. Only a declaration that
// names topics, as a worker's does, and leaves the dead-letter topic as it is makes any.
func (s *Service) PlanRepair(by Caller, d *Declaration) Repair {
	view := s.broker.View()
	g := view.Group(d.Name)
	target := g.Options.DeadLetterTopic
	if _, named := d.Configs[meta.KeyDeadLetterTopic]; named || target == "" || len(d.Topics) == 0 {
		return Repair{}
	}
	repair := Repair{Topic: target, CreatesTopic: view.TopicByName(target) == nil && (s.access == nil || s.mayCreate(by.Client, target))}
	if s.access != nil && s.replacesSponsor(by, g, d.Topics) {
		repair.Sponsor = &meta.Sponsorship{Principal: by.Client.Principal, Host: by.Client.Host}
	} else if !repair.CreatesTopic {
		return Repair{}
	}
	return repair
}

// replacesSponsor reports whether a queue's sponsor has lost a permission, and the caller has all that naming
// the dead-letter topic takes. The queue is about to get further topics.
func (s *Service) replacesSponsor(by Caller, g *meta.Group, further []*meta.Topic) bool {
	o, present := &g.Options, s.broker.View().TopicsOf(g)
	if by.Client.Principal == access.Anonymous || !slices.ContainsFunc(present, func(t *meta.Topic) bool { return s.checkSponsor(o, t) != nil }) {
		return false
	}
	readsLetters := func(user Caller) bool { return s.allows(user, access.Read, topicNamed(o.DeadLetterTopic)) }
	readsTopics := func(user Caller) bool {
		return !slices.ContainsFunc(slices.Concat(present, further), func(t *meta.Topic) bool { return !s.allows(user, access.Read, topicNamed(t.Name)) })
	}
	// The sponsor may have chosen the dead-letter topic in order to keep reading what the ACLs now hide.
	if sponsor := (Caller{Client: &o.Sponsor}); readsLetters(sponsor) && !readsTopics(sponsor) {
		return false
	}
	return s.allows(by, access.AlterConfigs, groupNamed(g.Name)) && readsTopics(by) && readsLetters(by) && s.mayFill(by.Client, g.Name, o.DeadLetterTopic)
}
