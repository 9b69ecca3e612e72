package access

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// A Row is one thing that Rules keep. A nil Value removes it.
type Row struct {
	Key, Value []byte
}

// The kinds of rows, the first byte of their keys.
const (
	rowACL        = 'a' // + the whole ACL; the value is a zero byte
	rowCredential = 'u' // + mechanism, user
	rowQuota      = 'q' // + type, user, client id, IP address; the value is a float64

	rowTokenSecret = 's' // the value is what the secrets of delegation tokens are made from
	rowToken       = 't' // + id of a delegation token
	rowTokenExpiry = 'x' // + id of a delegation token; beside it, so that renewing one does not bring a removed one back
)

// ACLRow returns the row that adds an ACL, or removes it.
func ACLRow(a *ACL, remove bool) Row {
	key := []byte{rowACL, byte(a.Resource), byte(a.Pattern), byte(a.Operation), byte(a.Permission)}
	for _, text := range []string{a.Name, string(a.Principal), CanonicalHost(a.Host)} {
		key = rows.AppendString(key, text)
	}
	if remove {
		return Row{Key: key}
	}
	return Row{key, []byte{0}}
}

// CredentialRow returns the row that sets a user's credential, or removes it when that is nil.
func CredentialRow(mechanism Mechanism, user string, c *Credential) Row {
	row := Row{Key: append([]byte{rowCredential, byte(mechanism)}, user...)}
	if c != nil {
		row.Value = binary.AppendUvarint(nil, uint64(c.Iterations))
		for _, b := range [][]byte{c.Salt, c.StoredKey, c.ServerKey} {
			row.Value = rows.AppendString(row.Value, b)
		}
	}
	return row
}

// Apply returns the rules after some rows have changed. An error wraps record.ErrCorrupt.
func (r *Rules) Apply(changed ...Row) (*Rules, error) {
	next := *r
	for _, row := range changed {
		if err := next.Load(row); err != nil {
			return nil, err
		}
	}
	return &next, nil
}

// Load changes the rules themselves, which nobody else may have yet.
func (r *Rules) Load(row Row) error {
	if len(row.Key) == 0 {
		return fmt.Errorf("access row without a key: %w", record.ErrCorrupt)
	}
	key, value := rows.NewDecoder("access rule", row.Key[1:]), rows.NewDecoder("access rule", row.Value)
	switch row.Key[0] {
	case rowACL:
		a := ACL{Resource: ResourceType(key.Byte()), Pattern: PatternType(key.Byte()), Operation: Operation(key.Byte()), Permission: Permission(key.Byte())}
		a.Name, a.Principal, a.Host = key.String(), Principal(key.String()), key.String()
		if err := key.Finish(); err != nil {
			return err
		}
		r.setACL(&a, row.Value != nil)
		return nil
	case rowCredential:
		id := credentialKey{mechanism: Mechanism(key.Byte()), user: string(key.Remaining())}
		if err := key.Err(); err != nil {
			return err
		}
		if row.Value == nil {
			r.setCredential(id, nil)
			return nil
		}
		c := &Credential{Iterations: int(value.Number(1 << 30))}
		for _, field := range []*[]byte{&c.Salt, &c.StoredKey, &c.ServerKey} {
			*field = []byte(value.String())
		}
		if err := value.Finish(); err != nil {
			return err
		}
		if old := r.credentials.get(id); old == nil || !bytes.Equal(CredentialRow(id.mechanism, id.user, old).Value, row.Value) {
			r.setCredential(id, c)
		}
		return nil
	case rowQuota:
		return r.applyQuota(key, value, row.Value == nil)
	case rowTokenSecret, rowToken, rowTokenExpiry:
		return r.tokens.apply(row, &value)
	default:
		return fmt.Errorf("access row of kind %q: %w", row.Key[0], record.ErrCorrupt)
	}
}

// Rows calls visit for all rows in the order of their keys, until it returns an error.
func (r *Rules) Rows(visit func(Row) error) error {
	all := make([]Row, 0, r.Count())
	for a := range r.ACLs() {
		all = append(all, ACLRow(a, false))
	}
	for key, c := range r.credentials.all {
		all = append(all, CredentialRow(key.mechanism, key.user, c))
	}
	for q, limit := range r.quotas.All() {
		all = append(all, QuotaRow(&q, &limit))
	}
	all = append(all, r.tokens.rows()...)
	slices.SortFunc(all, func(a, b Row) int { return slices.Compare(a.Key, b.Key) })
	for _, row := range all {
		if err := visit(row); err != nil {
			return err
		}
	}
	return nil
}

// Has reports whether the rules already have some ACLs, credentials or quotas. It relies on Load to leave
// a table alone if such a row changes nothing.
func (r *Rules) Has(wanted []Row) bool {
	next, err := r.Apply(wanted...)
	return err == nil && *next == *r
}
