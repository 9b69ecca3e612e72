package access

import (
	"encoding/binary"
	"math"

	"github.com/stela-db/stela/server/internal/rows"
)

// QuotaRow returns the row that sets a quota, or removes it when limit is nil.
func QuotaRow(q *Quota, limit *float64) Row {
	key := []byte{rowQuota, byte(q.Type)}
	for _, name := range []EntityName{q.Entity.User, q.Entity.ClientID, q.Entity.IP} {
		key = rows.AppendString(key, string(name))
	}
	if limit == nil {
		return Row{Key: key}
	}
	return Row{key, binary.BigEndian.AppendUint64(nil, math.Float64bits(*limit))}
}

func (r *Rules) applyQuota(key, value rows.Decoder, remove bool) error {
	q := Quota{Type: QuotaType(key.Byte())}
	for _, name := range []*EntityName{&q.Entity.User, &q.Entity.ClientID, &q.Entity.IP} {
		*name = EntityName(key.String())
	}
	if err := key.Finish(); err != nil {
		return err
	}
	if remove {
		r.quotas.limits.remove(q)
		return nil
	}
	bits := value.Bytes(8)
	if err := value.Finish(); err != nil {
		return err
	}
	limit := math.Float64frombits(binary.BigEndian.Uint64(bits))
	if old, exists := r.quotas.limits.lookup(q); !exists || old != limit {
		r.quotas.limits.set(q, limit)
	}
	return nil
}
