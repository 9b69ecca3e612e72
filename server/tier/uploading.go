package tier

import "github.com/stela-db/stela/log/record"

// IsUploading reports whether this node is making a slice of a partition. A rewrite of the slice's
// runs would make the replicas discard it.
func (t *Tier) IsUploading(partition record.Partition) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, u := range t.uploads {
		if u.partition == partition {
			return true
		}
	}
	return false
}
