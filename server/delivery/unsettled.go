package delivery

import (
	"encoding/binary"
	"errors"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/meta"
	"github.com/stela-db/stela/server/rows"
)

// FirstUnsettled returns the offset below which a queue has settled all records for good. It reads two
// rows, which may change in between. The cursor comes first: the command that moves it also lists the
// records that it passes, so the second read cannot miss them.
func FirstUnsettled(id ID, start meta.Start, scan Scanner) (first record.Offset, err error) {
	var epoch uint64
	found, scanError := scan(id.append([]byte{kinds.RowQueue}))
	for _, value := range found {
		d := rows.NewDecoder("queue row", value)
		epoch, _, first = d.Uint(), d.Uint(), readOffset(&d)
		err = d.Err()
	}
	if err = errors.Join(err, scanError()); err != nil || epoch != start.Epoch {
		return start.Offset, err
	}
	prefix := id.append([]byte{kinds.RowPending})
	found, scanError = scan(prefix)
	for key := range found {
		if len(key) != len(prefix)+8 {
			return 0, record.ErrCorrupt
		}
		first = min(first, record.Offset(binary.BigEndian.Uint64(key[len(prefix):])))
		break
	}
	return first, scanError()
}
