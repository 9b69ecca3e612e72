package link

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// groupsLeftBehind names the share groups and streams groups of the selected topics, which need more
// than their offsets.
func (l *Link) groupsLeftBehind(ctx context.Context, s *survey) (notes []string) {
	groups, _ := l.source.groups(ctx, func(string) bool { return true }) // The plan's own survey reports errors.
	_ = l.source.markStela(ctx, groups)
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		switch g := groups[name]; {
		case g.advice() == "" && !g.isQueue() || !g.reads(s):
		case !l.config.Groups.selects(name):
			notes = append(notes, fmt.Sprintf("%s group %s, which reads the selected topics: select it before it moves", g.protocol, name))
		case g.inStela:
		case g.isQueue():
			notes = append(notes, fmt.Sprintf("the configs of share group %s: %s", name, g.advice()))
		default:
			notes = append(notes, fmt.Sprintf("the protocol of streams group %s: %s", name, g.advice()))
		}
	}
	return notes
}
