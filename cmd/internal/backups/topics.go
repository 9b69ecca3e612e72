package backups

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/backup"
)

// FindTopics returns the last point of each topic that has had a name, the newest first. There is at least one.
func (r Request) FindTopics(ctx context.Context, name string) ([]backup.TopicPoint, error) {
	progress := StartProgress(r.Progress, "searching "+r.Location)
	defer progress.Stop()
	from, err := r.open(ctx)
	if err != nil {
		return nil, err
	}
	_, chain := SplitChain(r.Location)
	found, err := from.FindTopics(name, chain == "")
	switch {
	case len(found) == 0 && err != nil:
		return nil, r.explain(err)
	case len(found) == 0:
		return nil, command.WithHint(fmt.Errorf("the backup of cluster %s has no topic %s up to %s", from.Cluster, name, backup.FormatTime(from.Time)),
			"check the name, and see 'stela backup list' for other times and clusters")
	case err != nil:
		progress.Print("warning: a part of the backup could not be searched: " + command.OneLine(err.Error()))
	}
	return found, nil
}

// Of returns the request for a point that FindTopics has found.
func (r Request) Of(point backup.TopicPoint) Request {
	r.found = &point
	return r
}
