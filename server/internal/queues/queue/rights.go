package queue

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A queue makes the nodes copy records and hold back retention. The checks in this file keep a user
// from achieving that way what the ACLs forbid. They are here because topics and configs reach a queue
// in any order, through either front end.

// A Caller is the client that changes a queue. It is not used without access control.
type Caller struct {
	Client *access.Client
	Via    string // the request, for the audit log
}

// SetAccess names the node's access control, which is nil if it has none. It must be called once, before
// the front ends start.
func (s *Service) SetAccess(control *access.Control) {
	s.access = control
	s.accessKnown.Store(true)
}

func topicNamed(name string) access.Resource { return access.Resource{Type: access.Topic, Name: name} }

func groupNamed(name string) access.Resource { return access.Resource{Type: access.Group, Name: name} }

// allows reports whether the caller has a permission. Unlike require, it leaves no denial in the audit log.
func (s *Service) allows(by Caller, o access.Operation, resource access.Resource) bool {
	return s.access == nil || s.access.Authorizer.Allows(by.Client, o, resource)
}

// require returns an error unless the caller has a permission on all topics.
func (s *Service) require(by Caller, o access.Operation, topics ...string) error {
	for _, topic := range topics {
		if err := s.access.Check(by.Client, by.Via, o, topicNamed(topic)); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) mayCreate(client *access.Client, topic string) bool {
	return s.access.Authorizer.Allows(client, access.Create, topicNamed(topic)) || s.access.Authorizer.Allows(client, access.Create, access.TheCluster)
}

// mayFill reports whether a client may direct a queue's dead letters to a topic. Create is enough for
// a topic that no other queue uses, so that a service needs no Write, with which it could forge letters.
func (s *Service) mayFill(client *access.Client, queue, target string) bool {
	return s.access.Authorizer.Allows(client, access.Write, topicNamed(target)) || !s.isShared(queue, target) && s.mayCreate(client, target)
}

// leastToFill returns the permission to ask for if mayFill is false.
func (s *Service) leastToFill(queue, target string) access.Operation {
	if s.isShared(queue, target) {
		return access.Write
	}
	return access.Create
}

// mayHold reports whether the caller may make a queue hold back a topic's retention. An event store can never have one.
func (s *Service) mayHold(by Caller, topic *meta.Topic) bool {
	return topic.Options.EventStore || s.mayRestrict(by, topic)
}

// isShared reports whether a topic has the dead letters of another queue than this one.
func (s *Service) isShared(queue, target string) bool {
	for g := range s.broker.View().Groups() {
		if g.Options.DeadLetterTopic == target && g.Name != queue {
			return true
		}
	}
	return false
}

// CheckConfigs returns an error unless the caller may set configs of a group, which is about to get
// further topics. A nil value removes its config. The request must carry the result, which may be nil.
func (s *Service) CheckConfigs(by Caller, name string, configs map[string]*string, further ...string) (*meta.Sponsorship, error) {
	if s.access == nil {
		return nil, nil
	}
	view, topics := s.broker.View(), slices.Clone(further)
	g := view.Group(name)
	for _, t := range view.TopicsOf(g) {
		topics = append(topics, t.Name)
	}
	isOn := func(key string) bool {
		return configs[key] != nil && strings.EqualFold(strings.TrimSpace(*configs[key]), "true")
	}
	if isOn(meta.KeyHoldRetention) && !g.Options.HoldsRetention {
		for _, topic := range topics {
			if t := view.TopicByName(topic); t != nil && s.mayHold(by, t) {
				continue
			}
			if err := s.require(by, access.AlterConfigs, topic); err != nil {
				return nil, fmt.Errorf("%s: %w", meta.KeyHoldRetention, err)
			}
		}
	}
	target := g.Options.DeadLetterTopic
	named, changesTarget := configs[meta.KeyDeadLetterTopic]
	_, changesCopies := configs[meta.KeyDeadLetterCopy]
	_, changesErasable := configs[meta.KeyCopyErasable]
	switch {
	case named != nil:
		target = strings.TrimSpace(*named)
	case changesTarget:
		target = ""
	case isOn(meta.KeyDeadLetterCopy):
	case changesCopies, changesErasable: // The sponsor has allowed all the copies that remain, so it stays.
		return nil, s.require(by, access.Read, topics...)
	default:
		return nil, nil
	}
	sponsor := &meta.Sponsorship{Repeats: target == "" || !s.mayFill(by.Client, name, target)}
	if by.Client.Principal != access.Anonymous { // Its rights end when the cluster begins to require logins.
		sponsor.Client = access.Client{Principal: by.Client.Principal, Host: by.Client.Host}
	}
	if present := g.Options.DeadLetterTopic; target == "" && present != "" { // Even naming it again needs Read.
		topics = append(topics, present)
	}
	err := s.require(by, access.Read, topics...)
	if err != nil || target == "" {
		return sponsor, err
	}
	if sponsor.Repeats && (target != g.Options.DeadLetterTopic || isOn(meta.KeyDeadLetterCopy) && !g.Options.CopyDeadLetters) {
		err = s.require(by, s.leastToFill(name, target), target)
	}
	return sponsor, cmp.Or(err, s.require(by, access.Read, target))
}

// checkNewTopic returns an error unless the caller may add a topic to a queue.
func (s *Service) checkNewTopic(by Caller, g *meta.Group, topic *meta.Topic) error {
	if s.access == nil || g.Consumes(topic.ID) {
		return nil
	}
	o := &g.Options
	if o.HoldsRetention && !s.mayHold(by, topic) {
		if err := s.require(by, access.AlterConfigs, topic.Name); err != nil {
			return fmt.Errorf("the queue holds back retention: %w", err)
		}
	}
	if o.DeadLetterTopic == "" && !o.Delays { // Kafka lets a member subscribe with Describe alone.
		return nil
	}
	if err := s.require(by, access.Read, topic.Name); err != nil || o.DeadLetterTopic == "" {
		return err
	}
	// With Kafka's tools, an administrator configures an empty group, and its first member brings the topics.
	isFirst := len(s.broker.View().TopicsOf(g)) == 0
	isPrepared := o.Sponsor.Principal != "" && isFirst
	if !isPrepared && !s.mayFill(by.Client, g.Name, o.DeadLetterTopic) {
		if err := s.require(by, s.leastToFill(g.Name, o.DeadLetterTopic), o.DeadLetterTopic); err != nil {
			return fmt.Errorf("add topic %s to a queue with dead letters: %w", topic.Name, err)
		}
	}
	// Without a sponsor, the dead letters may go to a user who must not read the topic. Anonymous
	// clients could not become the sponsor.
	if o.Sponsor.Principal == "" && !isFirst && by.Client.Principal != access.Anonymous {
		return fmt.Errorf("an unknown user chose the queue's dead-letter topic %s; if its readers may see topic %s, set it again (--dead-letters or %s): %w",
			o.DeadLetterTopic, topic.Name, meta.KeyDeadLetterTopic, access.ErrDenied)
	}
	return s.checkSponsor(o, topic)
}

// checkSponsor returns an error unless the user who configured a queue's dead letters could copy a
// topic's records there. Each burial asks again, which covers concurrent changes and revoked permissions.
func (s *Service) checkSponsor(o *meta.GroupOptions, source *meta.Topic) error {
	switch {
	case o.Sponsor.Principal == "":
		return nil
	case !s.accessKnown.Load():
		return fmt.Errorf("the node is starting: %w", apierr.ErrLeaderNotAvailable)
	case s.access == nil:
		return nil
	}
	err := s.access.Authorizer.Check(&o.Sponsor, access.Read, topicNamed(source.Name))
	if err == nil && !s.mayCreate(&o.Sponsor, o.DeadLetterTopic) {
		view, letters := s.broker.View(), topicNamed(o.DeadLetterTopic)
		wouldCreate := view.TopicByName(o.DeadLetterTopic) == nil && view.CheckDeadLetterTopic(o.DeadLetterTopic) == nil
		if wouldCreate || !s.access.Authorizer.Allows(&o.Sponsor, access.Write, letters) {
			err = s.access.Authorizer.Check(&o.Sponsor, access.Create, letters)
		}
	}
	if err != nil {
		return fmt.Errorf("the user who set the queue's dead-letter topic lacks a permission; grant it, or set that topic again as another user: %w", err)
	}
	return nil
}
