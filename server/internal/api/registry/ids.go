package registry

import (
	"encoding/hex"
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/stela-db/stela/internal/history"
)

// Producers cache ids, and records keep them, so an id must never get a second schema. The topic lacks ids in three cases:
//
//   - A permanent deletion removes a schema's records. A note with the id takes their place.
//   - A restore or a recovery loses the newest records. The next id therefore skips ahead, and a note says for
//     which history it has done so.
//   - A copy or an import lacks the ids that the old registry has deleted or still gives out. The next id therefore
//     skips ahead, unless the same note says that this topic's registry has given out the highest one.

// notePrefix starts the subjects in the keys of notes.
const notePrefix = "stela:"

// unknownIDs is more than a lost history or an old registry has used beyond the ids that the topic has.
const unknownIDs = 1_000_000

// A note has either a History and an Issuer, or an ID with its MD5.
type note struct {
	History history.ID `json:"history,omitempty"`
	Issuer  string     `json:"issuer,omitempty"`
	ID      int32      `json:"id,omitempty"`
	MD5     []byte     `json:"md5,omitempty"`
}

func (s *state) applyNote(n note) {
	if len(n.MD5) == len(guid{}) {
		s.retired[n.ID], s.highestID = guid(n.MD5), max(s.highestID, n.ID)
	} else {
		s.history, s.issuer = n.History, n.Issuer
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

// skipAt returns how many ids a history leaves out. The number grows by 100 a second for 25 hours,
// so that two restores of one backup continue far apart.
func skipAt(id history.ID) int64 {
	const millisecondsPerID, varying = 10, 8_999_993
	return unknownIDs + int64(id)/millisecondsPerID%varying
}

// nextID returns an id that was never used, and the records to append together with its schema.
func (s *state) nextID(lineage history.Lineage) (int32, []Record, error) {
	s.mu.RLock()
	highest, known := s.highestID, note{History: s.history, Issuer: s.issuer}
	s.mu.RUnlock()
	next, present := int64(highest)+1, note{History: lineage.Present(), Issuer: hex.EncodeToString(s.topic[:])}
	forks := lineage[slices.IndexFunc(lineage, func(f history.Fork) bool { return f.ID == known.History })+1:]
	for _, fork := range forks {
		next += skipAt(fork.ID)
	}
	if len(forks) == 0 && highest > 0 && known.Issuer != present.Issuer {
		next += unknownIDs
	}
	var records []Record
	if len(forks) > 0 || known.Issuer != present.Issuer {
		records = append(records, present.asHistory())
	}
	if next > math.MaxInt32 {
		return 0, nil, errorf(http.StatusInternalServerError, "the schema registry has reached the highest id; import the schema with an id that is free")
	}
	return int32(next), records, nil
}

// noteImport returns the records to append together with a schema whose id another registry has given out.
func (s *state) noteImport(id int32) []Record {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if id <= s.highestID || s.issuer == "" {
		return nil
	}
	return []Record{note{History: s.history}.asHistory()}
}

func (n note) asHistory() Record { return key{Type: typeNoop, Subject: notePrefix + "history"}.with(n) }
