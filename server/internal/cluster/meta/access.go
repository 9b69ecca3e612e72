package meta

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
	"github.com/stela-db/stela/server/internal/security/access"
)

// maxAccessRows bounds the ACLs, credentials and quotas of a cluster: every node has them in memory.
const maxAccessRows = 100_000

// AlterAccess changes users, ACLs and whatever else access.Rules keep. There is no answer.
type AlterAccess struct {
	Rows []access.Row
}

// Access returns the users and the rules of what they may do.
func (v *View) Access() *access.Rules { return v.access }

func (m *StateMachine) alterAccess(r *AlterAccess) ([][]byte, Response, error) {
	changed, err := m.view.access.Prepare(r.Rows)
	if errors.Is(err, access.ErrTooManyTokens) {
		return nil, nil, fmt.Errorf("%w: %w", err, ErrPolicyViolation)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", err, ErrInvalidRequest)
	}
	next, err := m.view.access.Apply(changed...)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", err, ErrInvalidRequest)
	}
	if next.Count() > max(maxAccessRows, m.view.access.Count()) {
		return nil, nil, fmt.Errorf("more than %d users, ACLs and quotas: %w", maxAccessRows, ErrPolicyViolation)
	}
	if len(changed) == 0 {
		return nil, nil, nil
	}
	return [][]byte{AccessRecord(changed)}, nil, nil
}

// AccessRecord returns the record that changes rows of access.Rules.
func AccessRecord(changed []access.Row) []byte {
	entry := binary.AppendUvarint([]byte{recordAccess}, uint64(len(changed)))
	for _, row := range changed {
		entry = appendAccessRow(entry, row)
	}
	return entry
}

// appendAccessRow appends the key, and the value with a one before it, or a zero when there is none.
func appendAccessRow(dst []byte, row access.Row) []byte {
	dst = rows.AppendString(dst, row.Key)
	if row.Value == nil {
		return append(dst, 0)
	}
	return rows.AppendString(append(dst, 1), row.Value)
}

func (v *View) replayAccess(d *decoder, changed func(key, value []byte)) error {
	all := make([]access.Row, d.Count(2))
	for i := range all {
		all[i].Key = []byte(d.String())
		if present := d.Number(1); present == 1 {
			all[i].Value = []byte(d.String())
		}
	}
	if err := d.Finish(); err != nil {
		return err
	}
	next, err := v.access.Apply(all...)
	if err != nil {
		return fmt.Errorf("%w: %w", err, record.ErrCorrupt)
	}
	v.access = next
	for _, row := range all {
		changed(append([]byte{rowAccess}, row.Key...), row.Value)
	}
	return nil
}
