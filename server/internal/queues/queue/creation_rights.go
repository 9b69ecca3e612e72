package queue

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/shell"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A shortfall collects all the permissions that the creator of a queue lacks, so that one visit to
// an administrator is enough.
type shortfall struct {
	service *Service
	by      Caller

	resources  []access.Resource // in the order in which they were found
	operations map[access.Resource][]access.Operation
	waivers    []string // the configs with which the queue would need less
}

// need notes a permission unless the caller has it. The waiver may be empty.
func (f *shortfall) need(o access.Operation, resource access.Resource, waiver string) {
	if f.service.allows(f.by, o, resource) {
		return
	}
	if f.operations[resource] == nil {
		f.resources = append(f.resources, resource)
	}
	if !slices.Contains(f.operations[resource], o) {
		f.service.access.Denied(f.by.Client, f.by.Via, o, resource)
		f.operations[resource] = append(f.operations[resource], o)
	}
	if waiver != "" && !slices.Contains(f.waivers, waiver) {
		f.waivers = append(f.waivers, waiver)
	}
}

// checkCreator returns an error unless the caller may create a queue with the declaration's configs, which
// include the defaults. asksMore is the declaration's NeedsAlterConfigs from before it had those.
func (s *Service) checkCreator(by Caller, d *Declaration, asksMore bool) error {
	if s.access == nil {
		return nil
	}
	view, group := s.broker.View(), groupNamed(d.Name)
	f := &shortfall{service: s, by: by, operations: map[access.Resource][]access.Operation{}}
	if asksMore {
		f.need(access.AlterConfigs, group, "")
	}
	if target := d.Value(meta.KeyDeadLetterTopic); target != "" && d.Configs[meta.KeyDeadLetterTopic] != nil {
		const waiver = meta.KeyDeadLetterTopic + `="" (drops failed jobs)`
		f.need(access.AlterConfigs, group, waiver)
		f.need(access.Read, topicNamed(target), waiver)
		switch exists := view.TopicByName(target) != nil; {
		case !exists && !s.mayCreate(by.Client, target):
			f.need(access.Create, topicNamed(target), waiver)
		case s.mayFill(by.Client, d.Name, target), target == d.Before.Options.DeadLetterTopic:
		default:
			f.need(s.leastToFill(d.Name, target), topicNamed(target), waiver)
		}
	}
	for _, t := range d.Topics {
		if d.isOn(meta.KeyHoldRetention) && !s.mayHold(by, t) {
			f.need(access.AlterConfigs, topicNamed(t.Name), meta.KeyHoldRetention+"=false (lets waiting jobs expire)")
		}
	}
	return f.err(d.Name)
}

var aclOperations = strings.NewReplacer("configs", "-configs")

func (f *shortfall) err(queue string) error {
	if len(f.resources) == 0 {
		return nil
	}
	user := shell.Argument(strings.TrimPrefix(string(f.by.Client.Principal), "User:"))
	var commands []string
	for _, resource := range f.resources {
		words := []string{"stela acl allow", user}
		for _, o := range f.operations[resource] {
			words = append(words, aclOperations.Replace(strings.ToLower(o.String())))
		}
		flag := " --topic "
		if resource.Type == access.Group {
			flag = " --group "
		}
		commands = append(commands, "'"+strings.Join(words, " ")+flag+shell.Argument(resource.Name)+"'")
	}
	steps := "an administrator can add them with " + strings.Join(commands, " and ")
	if len(f.waivers) > 0 {
		steps += ", or you can ask for a less safe queue by setting " + strings.Join(f.waivers, " and ") +
			"; the queue keeps that choice even if you remove it from the worker, until you undo it with 'stela queue alter' and --dead-letters or --hold-retention"
	}
	return fmt.Errorf("%w: %s lacks permissions for the new queue %q; %s", access.ErrDenied, f.by.Client.Principal, queue, steps)
}
