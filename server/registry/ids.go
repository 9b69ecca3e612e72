package registry

import (
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/stela-db/stela/internal/history"
)

// Producers cache ids, and records keep them, so an id must never get a second schema. The topic forgets ids in two ways:
//
//   - A permanent deletion removes a schema's records. A note with the id takes their place.
//   - A restore or a recovery loses the newest records. The next id therefore skips ahead, and a note says for
//     which history it has done so.

// notePrefix starts the subjects in the keys of notes.
const notePrefix = "stela:"

// A note has either a History, or an ID with its MD5.
type note struct {
	History history.ID `json:"history,omitempty"`
	ID      int32      `json:"id,omitempty"`
	MD5     []byte     `json:"md5,omitempty"`
}

func (s *state) applyNote(n note) {
	if len(n.MD5) == len(guid{}) {
		s.retired[n.ID], s.highestID = guid(n.MD5), max(s.highestID, n.ID)
	} else {
		s.history = n.History
	}
}

// retire returns the note for a schema whose last version is deleted permanently.
func retire(s *schema) Record {
	digest := s.digest()
	return key{Type: typeNoop, Subject: fmt.Sprint(notePrefix, "id:", s.id)}.with(note{ID: s.id, MD5: digest[:]})
}

// wasOther reports whether an id belonged to a permanently deleted schema with another content.
func (s *state) wasOther(id int32, c *content) bool {
	s.mu.RLock()
	digest, isRetired := s.retired[id]
	s.mu.RUnlock()
	return isRetired && digest != c.digest()
}

// skipAt returns how many ids a history leaves out. The fixed part is more than the lost history has used. The
// other part grows by 100 a second for 25 hours, so that two restores of one backup continue far apart.
func skipAt(id history.ID) int64 {
	const fixed, millisecondsPerID, varying = 1_000_000, 10, 8_999_993
	return fixed + int64(id)/millisecondsPerID%varying
}

// nextID returns an id that was never used, and the records to append together with its schema.
func (s *state) nextID(lineage history.Lineage) (int32, []Record, error) {
	s.mu.RLock()
	next, known := int64(s.highestID)+1, s.history
	s.mu.RUnlock()
	var records []Record
	if forks := lineage[slices.IndexFunc(lineage, func(f history.Fork) bool { return f.ID == known })+1:]; len(forks) > 0 {
		for _, fork := range forks {
			next += skipAt(fork.ID)
		}
		records = append(records, key{Type: typeNoop, Subject: notePrefix + "history"}.with(note{History: lineage.Present()}))
	}
	if next > math.MaxInt32 {
		return 0, nil, errorf(http.StatusInternalServerError, "the schema registry has reached the highest id; import the schema with an id that is free")
	}
	return int32(next), records, nil
}
