package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

// DescribeClientQuotas (key 48), versions 0 and 1.
//
// Behaviour: the quotas of all entities that have every name of the filter and, if it is strict, no others.
//
// Versions: 1 is flexible.

func describeClientQuotas(r *request, in *kmsg.DescribeClientQuotasRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	matches, err := quotaFilter(in)
	if err != nil {
		out.ErrorCode, out.ErrorMessage = r.code(err), errorMessage(err)
		return out
	}
	out.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	var last access.QuotaEntity
	for q, limit := range r.broker().View().Access().Quotas().All() {
		if !matches(&q.Entity) {
			continue
		}
		if q.Entity != last {
			last = q.Entity
			entry := kmsg.NewDescribeClientQuotasResponseEntry()
			for kind, name := range q.Entity.Names() {
				if !r.reserveResponse(len(kind) + len(name)) {
					return nil
				}
				part := kmsg.NewDescribeClientQuotasResponseEntryEntity()
				part.Type, part.Name = kind, name.Name()
				entry.Entity = append(entry.Entity, part)
			}
			out.Entries = append(out.Entries, entry)
		}
		value := kmsg.NewDescribeClientQuotasResponseEntryValue()
		value.Key, value.Value = q.Type.String(), limit
		entry := &out.Entries[len(out.Entries)-1]
		entry.Values = append(entry.Values, value)
	}
	return out
}

// quotaFilter returns a function that selects what a request asks for.
func quotaFilter(in *kmsg.DescribeClientQuotasRequest) (func(*access.QuotaEntity) bool, error) {
	var exact access.QuotaEntity // names to match, and the default where anything does
	anyName := map[string]bool{}
	for i := range in.Components {
		c := &in.Components[i]
		switch {
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny:
			return nil, fmt.Errorf("match type %d: %w", c.MatchType, access.ErrInvalid)
		case (c.MatchType == kmsg.QuotasMatchTypeExact) != (c.Match != nil):
			return nil, fmt.Errorf("match type %s goes with a name only if it is EXACT: %w", c.MatchType, access.ErrInvalid)
		}
		if err := exact.Add(c.EntityType, c.Match); err != nil {
			return nil, err
		}
		anyName[c.EntityType] = c.MatchType == kmsg.QuotasMatchTypeAny
	}
	if exact.IP != "" && (exact.User != "" || exact.ClientID != "") {
		return nil, fmt.Errorf("quotas of IP addresses have no user or client id: %w", access.ErrInvalid)
	}
	matches := func(kind string, wanted, name access.EntityName) bool {
		if wanted == "" {
			return name == "" || !in.Strict
		}
		return name == wanted || name != "" && anyName[kind]
	}
	return func(e *access.QuotaEntity) bool {
		return matches(access.UserEntity, exact.User, e.User) && matches(access.ClientIDEntity, exact.ClientID, e.ClientID) &&
			matches(access.IPEntity, exact.IP, e.IP)
	}, nil
}

// AlterClientQuotas (key 49), versions 0 and 1.
//
// Behaviour: sets and removes quotas. An entity for which anything is wrong keeps its quotas; the others are altered.
// validate_only changes nothing.
//
// Versions: 1 is flexible.

func alterClientQuotas(r *request, in *kmsg.AlterClientQuotasRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	var rows []access.Row
	rejections := make([]error, len(in.Entries))
	for i := range in.Entries {
		changed, err := quotaRows(&in.Entries[i])
		if rejections[i] = err; err == nil {
			rows = append(rows, changed...)
		}
	}
	var err error
	if !in.ValidateOnly {
		err = r.ensureAccess(rows)
	}
	for i := range in.Entries {
		if rejections[i] == nil {
			rejections[i] = err
		}
		out.Entries = append(out.Entries, alteredQuota(r, &in.Entries[i], rejections[i]))
	}
	return out
}

func alteredQuota(r *request, in *kmsg.AlterClientQuotasRequestEntry, err error) kmsg.AlterClientQuotasResponseEntry {
	out := kmsg.NewAlterClientQuotasResponseEntry()
	out.ErrorCode, out.ErrorMessage = r.code(err), errorMessage(err)
	for _, part := range in.Entity {
		same := kmsg.NewAlterClientQuotasResponseEntryEntity()
		same.Type, same.Name = part.Type, part.Name
		out.Entity = append(out.Entity, same)
	}
	return out
}

// quotaRows returns the changes to one entity.
func quotaRows(in *kmsg.AlterClientQuotasRequestEntry) ([]access.Row, error) {
	var q access.Quota
	for _, part := range in.Entity {
		if err := q.Entity.Add(part.Type, part.Name); err != nil {
			return nil, err
		}
	}
	rows := make([]access.Row, 0, len(in.Ops))
	for i := range in.Ops {
		op := &in.Ops[i]
		var err error
		if q.Type, err = access.ParseQuotaType(op.Key); err != nil {
			return nil, err
		}
		limit := &op.Value
		if op.Remove {
			limit = nil
			err = q.Check(0)
		} else {
			err = q.Check(op.Value)
		}
		if err != nil {
			return nil, err
		}
		rows = append(rows, access.QuotaRow(&q, limit))
	}
	return rows, nil
}

func guardDescribeClientQuotas(r *request, in *kmsg.DescribeClientQuotasRequest, next func() *kmsg.DescribeClientQuotasResponse) *kmsg.DescribeClientQuotasResponse {
	if r.allowsCluster(access.DescribeConfigs) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	out.ErrorCode, out.ErrorMessage = r.code(errClusterAccess), errorMessage(errClusterAccess)
	return out
}

func guardAlterClientQuotas(r *request, in *kmsg.AlterClientQuotasRequest, next func() *kmsg.AlterClientQuotasResponse) *kmsg.AlterClientQuotasResponse {
	if r.allowsCluster(access.AlterConfigs) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	for i := range in.Entries {
		out.Entries = append(out.Entries, alteredQuota(r, &in.Entries[i], errClusterAccess))
	}
	return out
}
