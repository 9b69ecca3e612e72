package kafka

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// changesOf returns the administrative actions of a request, once it was handled. What was refused is no longer in it.
type changesOf func(r *request, in kmsg.Request, out kmsg.Response) []access.Change

// auditedAPIs says what the audit log tells about each API key. Those with nil change nothing, or only what clients change at work.
var auditedAPIs = map[int16]changesOf{
	0: nil, 1: nil, 2: nil,
	3: typedChanges(autoCreatedTopics),
	8: nil, 9: nil, 10: nil, 11: nil, 12: nil, 13: nil, 14: nil, 15: nil, 16: nil, 17: nil, 18: nil,
	19: typedChanges(createdTopics),
	20: typedChanges(deletedTopics),
	21: typedChanges(deletedRecords),
	22: nil, 23: nil, 24: nil, 25: nil, 26: nil,
	27: typedChanges(endedTransactions),
	28: nil, 29: nil,
	30: typedChanges(createdACLs),
	31: typedChanges(deletedACLs),
	32: nil,
	33: typedChanges(alteredConfigs),
	34: nil, 35: nil, 36: nil,
	37: typedChanges(createdPartitions),
	38: typedChanges(createdToken),
	39: typedChanges(renewedToken),
	40: typedChanges(expiredToken),
	41: nil,
	42: typedChanges(deletedGroups),
	43: typedChanges(electedLeaders),
	44: typedChanges(incrementallyAlteredConfigs),
	45: typedChanges(reassignedPartitions),
	46: nil,
	47: typedChanges(deletedOffsets),
	48: nil,
	49: typedChanges(alteredQuotas),
	50: nil,
	51: typedChanges(alteredSCRAM),
	55: nil, 57: nil, 60: nil, 61: nil, 65: nil, 66: nil, 68: nil, 69: nil, 74: nil, 75: nil,
	76: nil, 77: nil, 78: nil, 79: nil, 90: nil,
	91: typedChanges(alteredShareOffsets),
	92: typedChanges(deletedShareOffsets),
}

// typedChanges makes a changesOf of a function that takes its own types of request and response. The response is empty when the
// client got none.
func typedChanges[In kmsg.Request, Out kmsg.Response](f func(*request, In, Out) []access.Change) changesOf {
	return func(r *request, in kmsg.Request, out kmsg.Response) []access.Change {
		if out == nil {
			out = in.ResponseKind()
		}
		request, _ := in.(In)
		response, _ := out.(Out)
		return f(r, request, response)
	}
}

// audit records the administrative actions of a request before it is answered.
func (a *api) audit(r *request, in kmsg.Request, out kmsg.Response) {
	auditor, changes := r.connection.server.config.Access.Auditor, auditedAPIs[a.key]
	if auditor == nil || changes == nil {
		return
	}
	made := changes(r, in, out)
	if r.unchanged[wholeRequest{}] {
		made = slices.DeleteFunc(made, func(c access.Change) bool { return c.Error == "" })
	}
	if len(made) > 0 {
		for i := range made {
			made[i].Rejected = isRejection(made[i].Error)
		}
		auditor.Changed(&r.connection.client, a.name, made...)
	}
}

// wholeRequest is the key in request.unchanged that stands for all parts that have succeeded.
type wholeRequest struct{}

// noteUnchanged keeps a part of a request out of the audit log. Tools that reconcile a cluster repeat
// their requests for ever, which would bury the changes.
func (r *request) noteUnchanged(part any) {
	if r.unchanged == nil {
		r.unchanged = map[any]bool{}
	}
	r.unchanged[part] = true
}

func (r *request) noteUnchangedConfigs(result *meta.AlterConfigsResult, err error) {
	for i := 0; err == nil && i < len(result.Resources); i++ {
		if one := &result.Resources[i]; one.Unchanged {
			r.noteUnchanged(configResource{kmsg.ConfigResourceType(one.Resource.Type), one.Resource.Name})
		}
	}
}

// isRejection reports whether an error's name proves that nothing was changed. After a timeout or
// the loss of a leader, the change may still be committed.
func isRejection(name string) bool {
	return slices.ContainsFunc([]string{
		"INVALID_", "UNKNOWN_TOPIC_", "NOT_FOUND", "ALREADY_EXISTS", "DUPLICATE_", "NON_EMPTY_", "SUBSCRIBED_", "OUT_OF_RANGE",
		"POLICY_", "QUOTA_", "DELEGATION_TOKEN_", "UNSUPPORTED_", "UNACCEPTABLE_", "_DISABLED", "NO_REASSIGNMENT_",
	}, func(part string) bool { return strings.Contains(name, part) })
}

// codes are the error codes in a response, by what they are about.
type codes[K comparable] map[K]int16

// of returns an error code's name, "" for success.
func (c codes[K]) of(key K) string {
	code, answered := c[key]
	if !answered {
		return "UNKNOWN_OUTCOME"
	}
	return codeName(code)
}

func codeName(code int16) string {
	if known := kerr.TypedErrorForCode(code); known != nil {
		return known.Message
	}
	return ""
}

// isRefusal reports whether an error code says that access control refused something, which is recorded where that is decided.
func isRefusal(code int16) bool {
	return slices.Contains([]int16{
		kerr.TopicAuthorizationFailed.Code, kerr.GroupAuthorizationFailed.Code, kerr.ClusterAuthorizationFailed.Code,
		kerr.DelegationTokenAuthorizationFailed.Code,
	}, code)
}

func autoCreatedTopics(r *request, _ *kmsg.MetadataRequest, _ *kmsg.MetadataResponse) []access.Change {
	var changes []access.Change
	for _, name := range r.autoCreated {
		changes = append(changes, access.Change{Operation: access.Create, Resource: access.Resource{Type: access.Topic, Name: name}})
	}
	return changes
}

func createdTopics(r *request, in *kmsg.CreateTopicsRequest, out *kmsg.CreateTopicsResponse) []access.Change {
	if in.ValidateOnly {
		return nil
	}
	results := codes[string]{}
	for i := range out.Topics {
		results[out.Topics[i].Topic] = out.Topics[i].ErrorCode
	}
	var changes []access.Change
	for i := range in.Topics {
		t := &in.Topics[i]
		configs := map[string]any{}
		for _, c := range t.Configs {
			configs[c.Name] = r.auditedValue(meta.ResourceTopic, c.Name, c.Value)
		}
		changes = append(changes, access.Change{
			Operation: access.Create, Resource: access.Resource{Type: access.Topic, Name: t.Topic}, Error: results.of(t.Topic),
			Details: map[string]any{"partitions": t.NumPartitions, "replicationFactor": t.ReplicationFactor, "configs": configs},
		})
	}
	return changes
}

// auditedValue returns a config's value, unless it is or may be secret.
func (r *request) auditedValue(kind meta.ResourceType, name string, value *string) any {
	switch {
	case value == nil:
		return nil
	case !r.broker().View().IsPublicConfig(kind, name):
		return "(hidden)"
	}
	return truncateString(*value, maxMessageBytes)
}

func deletedTopics(_ *request, _ *kmsg.DeleteTopicsRequest, out *kmsg.DeleteTopicsResponse) []access.Change {
	var changes []access.Change
	for i := range out.Topics {
		t := &out.Topics[i]
		if isRefusal(t.ErrorCode) {
			continue
		}
		changes = append(changes, access.Change{
			Operation: access.Delete, Resource: access.Resource{Type: access.Topic, Name: stringOrEmpty(t.Topic)}, Error: codeName(t.ErrorCode),
		})
	}
	return changes
}

func deletedRecords(r *request, in *kmsg.DeleteRecordsRequest, out *kmsg.DeleteRecordsResponse) []access.Change {
	results := codes[topicPartition]{}
	for i := range out.Topics {
		for _, p := range out.Topics[i].Partitions {
			results[topicPartition{out.Topics[i].Topic, p.Partition}] = p.ErrorCode
		}
	}
	var changes []access.Change
	for i := range in.Topics {
		for _, p := range in.Topics[i].Partitions {
			if r.unchanged[topicPartition{in.Topics[i].Topic, p.Partition}] {
				continue
			}
			changes = append(changes, access.Change{
				Operation: access.Delete, Resource: access.Resource{Type: access.Topic, Name: in.Topics[i].Topic},
				Error: results.of(topicPartition{in.Topics[i].Topic, p.Partition}), Details: map[string]any{"partition": p.Partition, "recordsBefore": p.Offset},
			})
		}
	}
	return changes
}

func createdPartitions(_ *request, in *kmsg.CreatePartitionsRequest, out *kmsg.CreatePartitionsResponse) []access.Change {
	if in.ValidateOnly {
		return nil
	}
	results := codes[string]{}
	for i := range out.Topics {
		results[out.Topics[i].Topic] = out.Topics[i].ErrorCode
	}
	var changes []access.Change
	for i := range in.Topics {
		changes = append(changes, access.Change{
			Operation: access.Alter, Resource: access.Resource{Type: access.Topic, Name: in.Topics[i].Topic},
			Error: results.of(in.Topics[i].Topic), Details: map[string]any{"partitions": in.Topics[i].Count},
		})
	}
	return changes
}

// electedLeaders leaves out the partitions whose leader stays.
func electedLeaders(_ *request, in *kmsg.ElectLeadersRequest, out *kmsg.ElectLeadersResponse) []access.Change {
	var changes []access.Change
	for i := range out.Topics {
		for _, p := range out.Topics[i].Partitions {
			if isRefusal(p.ErrorCode) || p.ErrorCode == kerr.ElectionNotNeeded.Code {
				continue
			}
			changes = append(changes, access.Change{
				Operation: access.Alter, Resource: access.Resource{Type: access.Topic, Name: out.Topics[i].Topic}, Error: codeName(p.ErrorCode),
				Details: map[string]any{"partition": p.Partition, "election": in.ElectionType},
			})
		}
	}
	return changes
}

func reassignedPartitions(_ *request, in *kmsg.AlterPartitionAssignmentsRequest, out *kmsg.AlterPartitionAssignmentsResponse) []access.Change {
	if isRefusal(out.ErrorCode) {
		return nil
	}
	results := codes[topicPartition]{}
	for i := range out.Topics {
		for _, p := range out.Topics[i].Partitions {
			results[topicPartition{out.Topics[i].Topic, p.Partition}] = p.ErrorCode
		}
	}
	var changes []access.Change
	for i := range in.Topics {
		for _, p := range in.Topics[i].Partitions {
			if results.of(topicPartition{in.Topics[i].Topic, p.Partition}) == "" {
				continue // Only the assignment that a partition has already succeeds.
			}
			changes = append(changes, access.Change{
				Operation: access.Alter, Resource: access.Resource{Type: access.Topic, Name: in.Topics[i].Topic},
				Error: results.of(topicPartition{in.Topics[i].Topic, p.Partition}), Details: map[string]any{"partition": p.Partition, "replicas": p.Replicas},
			})
		}
	}
	return changes
}

// A configResource is whose configs a request alters.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

func (c configResource) change(result string, configs map[string]any) access.Change {
	change := access.Change{
		Operation: access.AlterConfigs, Resource: access.Resource{Type: access.Topic, Name: c.name},
		Error: result, Details: map[string]any{"configs": configs},
	}
	if c.kind == kmsg.ConfigResourceTypeGroupConfig {
		change.Resource.Type = access.Group
	} else if c.kind != kmsg.ConfigResourceTypeTopic {
		change.Resource = access.TheCluster
		change.Details["type"], change.Details["name"] = c.kind.String(), c.name
	}
	return change
}

func alteredConfigs(r *request, in *kmsg.AlterConfigsRequest, out *kmsg.AlterConfigsResponse) []access.Change {
	if in.ValidateOnly {
		return nil
	}
	results := codes[configResource]{}
	for i := range out.Resources {
		results[configResource{out.Resources[i].ResourceType, out.Resources[i].ResourceName}] = out.Resources[i].ErrorCode
	}
	var changes []access.Change
	for i := range in.Resources {
		resource := configResource{in.Resources[i].ResourceType, in.Resources[i].ResourceName}
		if r.unchanged[resource] {
			continue
		}
		configs := map[string]any{}
		for _, c := range in.Resources[i].Configs {
			configs[c.Name] = r.auditedValue(meta.ResourceType(resource.kind), c.Name, c.Value)
		}
		changes = append(changes, resource.change(results.of(resource), configs))
	}
	return changes
}

func incrementallyAlteredConfigs(r *request, in *kmsg.IncrementalAlterConfigsRequest, out *kmsg.IncrementalAlterConfigsResponse) []access.Change {
	if in.ValidateOnly {
		return nil
	}
	results := codes[configResource]{}
	for i := range out.Resources {
		results[configResource{out.Resources[i].ResourceType, out.Resources[i].ResourceName}] = out.Resources[i].ErrorCode
	}
	var changes []access.Change
	for i := range in.Resources {
		resource := configResource{in.Resources[i].ResourceType, in.Resources[i].ResourceName}
		if r.unchanged[resource] {
			continue
		}
		configs := map[string]any{}
		for _, c := range in.Resources[i].Configs {
			configs[c.Name] = map[string]any{c.Op.String(): r.auditedValue(meta.ResourceType(resource.kind), c.Name, c.Value)}
		}
		changes = append(changes, resource.change(results.of(resource), configs))
	}
	return changes
}

func changedACL(o access.Operation, acl *access.ACL, result string) access.Change {
	return access.Change{
		Operation: access.Alter, Resource: access.TheCluster, Error: result,
		Details: map[string]any{"action": o.String(), "acl": map[string]any{
			"resourceType": acl.Resource.String(), "resourceName": acl.Name, "pattern": acl.Pattern.String(), "principal": string(acl.Principal),
			"host": acl.Host, "operation": acl.Operation.String(), "permission": acl.Permission.String(),
		}},
	}
}

func createdACLs(_ *request, in *kmsg.CreateACLsRequest, out *kmsg.CreateACLsResponse) []access.Change {
	results := codes[int]{}
	for i := range out.Results {
		if isRefusal(out.Results[i].ErrorCode) {
			return nil // all are refused, or none
		}
		results[i] = out.Results[i].ErrorCode
	}
	var changes []access.Change
	for i := range in.Creations {
		changes = append(changes, changedACL(access.Create, ACLOf(&in.Creations[i]), results.of(i)))
	}
	return changes
}

func deletedACLs(_ *request, _ *kmsg.DeleteACLsRequest, out *kmsg.DeleteACLsResponse) []access.Change {
	var changes []access.Change
	for i := range out.Results {
		result := &out.Results[i]
		for j := range result.MatchingACLs {
			m := &result.MatchingACLs[j]
			changes = append(changes, changedACL(access.Delete, &access.ACL{
				Resource: access.ResourceType(m.ResourceType), Pattern: access.PatternType(m.ResourcePatternType), Name: m.ResourceName,
				Principal: access.Principal(m.Principal), Host: m.Host, Operation: access.Operation(m.Operation), Permission: access.Permission(m.PermissionType),
			}, codeName(m.ErrorCode)))
		}
		if result.ErrorCode != 0 && !isRefusal(result.ErrorCode) {
			changes = append(changes, access.Change{
				Operation: access.Alter, Resource: access.TheCluster, Error: codeName(result.ErrorCode),
				Details: map[string]any{"action": access.Delete.String(), "filter": i},
			})
		}
	}
	return changes
}

func deletedGroups(_ *request, in *kmsg.DeleteGroupsRequest, out *kmsg.DeleteGroupsResponse) []access.Change {
	results := codes[string]{}
	for i := range out.Groups {
		results[out.Groups[i].Group] = out.Groups[i].ErrorCode
	}
	var changes []access.Change
	for _, name := range in.Groups {
		changes = append(changes, access.Change{
			Operation: access.Delete, Resource: access.Resource{Type: access.Group, Name: name}, Error: results.of(name),
		})
	}
	return changes
}

func deletedOffsets(_ *request, in *kmsg.OffsetDeleteRequest, out *kmsg.OffsetDeleteResponse) []access.Change {
	if isRefusal(out.ErrorCode) {
		return nil
	}
	results := codes[topicPartition]{}
	for i := range out.Topics {
		for _, p := range out.Topics[i].Partitions {
			results[topicPartition{out.Topics[i].Topic, p.Partition}] = p.ErrorCode
		}
	}
	var changes []access.Change
	for i := range in.Topics {
		for _, p := range in.Topics[i].Partitions {
			result := codeName(out.ErrorCode)
			if result == "" {
				result = results.of(topicPartition{in.Topics[i].Topic, p.Partition})
			}
			changes = append(changes, access.Change{
				Operation: access.Delete, Resource: access.Resource{Type: access.Group, Name: in.Group}, Error: result,
				Details: map[string]any{"offsetOf": in.Topics[i].Topic, "partition": p.Partition},
			})
		}
	}
	return changes
}

// alteredSCRAM tells whose credentials were changed, and nothing of the credentials.
func alteredSCRAM(_ *request, in *kmsg.AlterUserSCRAMCredentialsRequest, out *kmsg.AlterUserSCRAMCredentialsResponse) []access.Change {
	results := codes[string]{}
	for i := range out.Results {
		if isRefusal(out.Results[i].ErrorCode) {
			return nil // all are refused, or none
		}
		results[out.Results[i].User] = out.Results[i].ErrorCode
	}
	var changes []access.Change
	add := func(o access.Operation, user string, mechanism int8) {
		changes = append(changes, access.Change{
			Operation: access.Alter, Resource: access.Resource{Type: access.User, Name: user}, Error: results.of(user),
			Details: map[string]any{"action": o.String(), "credential": access.Mechanism(mechanism).String()},
		})
	}
	for i := range in.Deletions {
		add(access.Delete, in.Deletions[i].Name, in.Deletions[i].Mechanism)
	}
	for i := range in.Upsertions {
		add(access.Create, in.Upsertions[i].Name, in.Upsertions[i].Mechanism)
	}
	return changes
}

// The secret of a delegation token, by which requests name it, is never recorded.

func createdToken(r *request, in *kmsg.CreateDelegationTokenRequest, out *kmsg.CreateDelegationTokenResponse) []access.Change {
	if isRefusal(out.ErrorCode) {
		return nil
	}
	owner := r.connection.client.Principal
	if name := stringOrEmpty(in.OwnerPrincipalName); name != "" {
		owner = access.UserPrincipal(name)
	}
	return []access.Change{{
		Operation: access.CreateTokens, Resource: access.Resource{Type: access.User, Name: string(owner)}, Error: codeName(out.ErrorCode),
		Details: map[string]any{"token": out.TokenID, "expires": time.UnixMilli(out.ExpiryTimestamp).UTC()},
	}}
}

func renewedToken(r *request, _ *kmsg.RenewDelegationTokenRequest, out *kmsg.RenewDelegationTokenResponse) []access.Change {
	return r.changedToken(out.ErrorCode, out.ExpiryTimestamp)
}

func expiredToken(r *request, _ *kmsg.ExpireDelegationTokenRequest, out *kmsg.ExpireDelegationTokenResponse) []access.Change {
	return r.changedToken(out.ErrorCode, out.ExpiryTimestamp)
}

func (r *request) changedToken(code int16, expires int64) []access.Change {
	change := access.Change{Operation: access.Alter, Resource: access.Resource{Type: access.DelegationToken}, Error: codeName(code), Details: map[string]any{}}
	if r.token != nil {
		change.Resource.Name, change.Details["owner"] = r.token.ID, string(r.token.Owner)
	}
	if code == 0 {
		change.Details["expires"] = time.UnixMilli(expires).UTC()
	}
	return []access.Change{change}
}

func alteredQuotas(_ *request, in *kmsg.AlterClientQuotasRequest, out *kmsg.AlterClientQuotasResponse) []access.Change {
	if in.ValidateOnly {
		return nil
	}
	results := codes[int]{}
	for i := range out.Entries {
		if isRefusal(out.Entries[i].ErrorCode) {
			return nil // all are refused, or none
		}
		results[i] = out.Entries[i].ErrorCode
	}
	var changes []access.Change
	for i := range in.Entries {
		entity, quotas := map[string]any{}, map[string]any{}
		for _, part := range in.Entries[i].Entity {
			entity[part.Type] = part.Name // null: the default
		}
		for _, op := range in.Entries[i].Ops {
			if quotas[op.Key] = nil; !op.Remove {
				quotas[op.Key] = strconv.FormatFloat(op.Value, 'g', -1, 64)
			}
		}
		changes = append(changes, access.Change{
			Operation: access.AlterConfigs, Resource: access.TheCluster, Error: results.of(i),
			Details: map[string]any{"entity": entity, "quotas": quotas},
		})
	}
	return changes
}

func endedTransactions(_ *request, in *kmsg.WriteTxnMarkersRequest, out *kmsg.WriteTxnMarkersResponse) []access.Change {
	var changes []access.Change
	for i := range out.Markers {
		for _, topic := range out.Markers[i].Topics {
			results := codes[int32]{}
			for _, p := range topic.Partitions {
				if isRefusal(p.ErrorCode) {
					continue
				}
				results[p.Partition] = p.ErrorCode
				changes = append(changes, access.Change{
					Operation: access.Alter, Resource: access.Resource{Type: access.Topic, Name: topic.Topic}, Error: results.of(p.Partition),
					Details: map[string]any{"partition": p.Partition, "producer": out.Markers[i].ProducerID, "commit": i < len(in.Markers) && in.Markers[i].Committed},
				})
			}
		}
	}
	return changes
}
