package group

import (
	"maps"
	"slices"

	"github.com/stela-db/stela/log/record"
)

// maxInspectionBytes is roughly the size after which an Inspection takes no further group. It
// bounds how long the request holds up the members of other groups.
const maxInspectionBytes = 256 << 10

// Inspect asks for what an operator wants to know about groups. The response is an *Inspection.
type Inspect struct {
	From string // the first name
	Only bool   // no group but From
}

func (*Inspect) isRequest() {}

// An Inspection is a page of a shard's groups, sorted by name.
type Inspection struct {
	Groups []InspectedGroup
	More   bool // further groups follow the last one
}

// An InspectedGroup is a group with its members and committed offsets.
type InspectedGroup struct {
	ListedGroup
	Members []InspectedMember
	Offsets map[record.Partition]record.Offset // may include partitions that were just deleted
}

// An InspectedMember is a member with its partitions. Only consumers have any.
type InspectedMember struct {
	ID, InstanceID, ClientID, ClientHost string
	Assigned                             []record.Partition
}

func (m *StateMachine) inspect(r *Inspect) *Inspection {
	names := []string{r.From}
	if !r.Only {
		names = slices.Sorted(maps.Keys(m.groups))
	}
	page, size := &Inspection{}, 0
	for _, name := range names {
		if name < r.From || m.groups[name] == nil {
			continue
		}
		if page.More = size >= maxInspectionBytes; page.More {
			break
		}
		g := m.inspectGroup(name)
		page.Groups, size = append(page.Groups, g), size+g.size()
	}
	return page
}

func (m *StateMachine) inspectGroup(name string) InspectedGroup {
	g := InspectedGroup{ListedGroup: m.groups[name].listed(name), Offsets: map[record.Partition]record.Offset{}}
	for _, partitions := range m.groups[name].offsets {
		for _, stored := range partitions {
			g.Offsets[stored.number] = stored.offset
		}
	}
	for _, d := range m.describe(&Describe{Group: name}).Members {
		member := InspectedMember{ID: d.ID, InstanceID: d.InstanceID, ClientID: d.ClientID, ClientHost: d.ClientHost}
		if g.ProtocolType == consumerProtocol {
			// The partitions are valid even if a custom assignor has added data of its own.
			member.Assigned, _ = parseAssignment(d.Assignment, m.config.Topics())
		}
		g.Members = append(g.Members, member)
	}
	return g
}

// size estimates the bytes of the group in a message.
func (g *InspectedGroup) size() int {
	const perItem = 16
	n := perItem + len(g.Group) + len(g.ProtocolType) + perItem*len(g.Offsets)
	for _, m := range g.Members {
		n += len(m.ID) + len(m.InstanceID) + len(m.ClientID) + len(m.ClientHost) + perItem*len(m.Assigned)
	}
	return n
}

// HasGroups reports whether the shard has any group. It needs no leadership.
func (m *StateMachine) HasGroups() bool { return len(m.groups) > 0 }

// An OffsetVisitor gets a group's committed offset in one partition.
type OffsetVisitor func(group string, partition record.Partition, offset record.Offset, metadata string)

// EachOffset visits the committed offsets of all groups, in no particular order. It needs no leadership.
func (m *StateMachine) EachOffset(visit OffsetVisitor) {
	for name, g := range m.groups {
		for _, partitions := range g.offsets {
			for _, stored := range partitions {
				visit(name, stored.number, stored.offset, stored.metadata)
			}
		}
	}
}
