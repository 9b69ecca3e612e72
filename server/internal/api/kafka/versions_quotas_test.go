package kafka_test

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// quotaEntry returns changes to one entity; a nil name is the default.
func quotaEntry(kind string, name *string, ops ...kmsg.AlterClientQuotasRequestEntryOp) kmsg.AlterClientQuotasRequestEntry {
	entry := kmsg.NewAlterClientQuotasRequestEntry()
	part := kmsg.NewAlterClientQuotasRequestEntryEntity()
	part.Type, part.Name = kind, name
	entry.Entity, entry.Ops = append(entry.Entity, part), ops
	return entry
}

func setQuota(key string, value float64) kmsg.AlterClientQuotasRequestEntryOp {
	op := kmsg.NewAlterClientQuotasRequestEntryOp()
	op.Key, op.Value = key, value
	return op
}

// walkQuotas sets, describes and removes quotas, whichever of the two keys is tried.
func walkQuotas(a *apiTest) {
	user := fmt.Sprintf("walker-%d", a.version)
	alter := kmsg.NewPtrAlterClientQuotasRequest()
	alter.Entries = []kmsg.AlterClientQuotasRequestEntry{
		quotaEntry("user", &user, setQuota("producer_byte_rate", 1e9), setQuota("request_percentage", 200)),
		quotaEntry("user", nil, setQuota("consumer_byte_rate", 1e9)),
		quotaEntry("user", &user, setQuota("unknown", 1)),
		quotaEntry("group", &user, setQuota("producer_byte_rate", 1)),
		quotaEntry("ip", new("localhost"), setQuota("connection_creation_rate", 1)),
	}
	alter.ValidateOnly = true
	codes := []int16{0, 0, 42, 42, 42}
	check := func() {
		for i, entry := range a.roundTrip(alter).(*kmsg.AlterClientQuotasResponse).Entries {
			a.code(fmt.Sprintf("entry %d", i), entry.ErrorCode, codes[i])
			a.check("entity", len(entry.Entity) == 1 && entry.Entity[0].Type == alter.Entries[i].Entity[0].Type, entry)
		}
	}
	check()

	describe := kmsg.NewPtrDescribeClientQuotasRequest()
	component := kmsg.NewDescribeClientQuotasRequestComponent()
	component.EntityType, component.MatchType, component.Match = "user", kmsg.QuotasMatchTypeExact, &user
	describe.Components = append(describe.Components, component)
	find := func(entries int) []kmsg.DescribeClientQuotasResponseEntry {
		found := a.roundTrip(describe).(*kmsg.DescribeClientQuotasResponse)
		a.code("describe", found.ErrorCode, 0)
		a.check("entries", len(found.Entries) == entries, found)
		return found.Entries
	}
	find(0) // it was only validated
	alter.ValidateOnly = false
	check()
	values := find(1)[0].Values
	a.check("values", len(values) == 2 && values[0].Key == "producer_byte_rate" && values[0].Value == 1e9 && values[1].Key == "request_percentage", values)
	describe.Components[0].MatchType, describe.Components[0].Match = kmsg.QuotasMatchTypeDefault, nil
	a.check("the default", find(1)[0].Entity[0].Name == nil, "has a name")
	describe.Components[0].MatchType, describe.Strict = kmsg.QuotasMatchTypeAny, true
	find(2)
	describe.Components[0].EntityType = "client-id"
	find(0)
	describe.Components[0].Match = &user
	a.code("a name for any", a.roundTrip(describe).(*kmsg.DescribeClientQuotasResponse).ErrorCode, 42)

	alter.Entries, codes = alter.Entries[:2], codes[:2]
	for i := range alter.Entries {
		for j := range alter.Entries[i].Ops {
			alter.Entries[i].Ops[j].Remove = true
		}
	}
	check()
	describe.Components, describe.Strict = nil, false
	find(0)
}
