package clients

import (
	wire "encoding/binary"
	"hash/crc32"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// known is what exists on a broker, for requests about it.
type known struct {
	topic    string
	topicID  [16]byte
	group    string
	member   string
	epoch    int32 // the group's generation
	txn      string
	producer int64

	producerEpoch int16
}

// values returns the fields of requests that differ from what kmsg's defaults say, by their names.
func (k known) values() map[string]any {
	return map[string]any{
		"Topic": k.topic, "TopicNames": k.topic, "TopicID": k.topicID, "ResourceName": k.topic, "SubscribedTopicNames": k.topic,
		"GroupID": k.group, "GroupIDs": k.group,
		"Group": k.group, "Groups": k.group, "CoordinatorKey": k.group, "CoordinatorKeys": k.group, "MemberID": k.member, "Groups.MemberID": nil, "ProducerEpoch": k.producerEpoch, "Generation": k.epoch,
		"TransactionalID": k.txn, "TransactionalIDs": k.txn, "ProducerID": k.producer,
		"ProtocolType": "consumer", "Protocols.Name": "range", "Protocol": "range", "ClientSoftwareName": "test", "ClientSoftwareVersion": "1", "Principal": "User:alice", "Host": "*",
		"Configs.Name": "retention.ms", "Configs.Value": "3600000", "ConfigNames": "retention.ms",
		"Type": "user", "EntityType": "user", "Key": "producer_byte_rate", "Ops.Value": 1e6, "Name": "alice", "Match": "alice",
		"PrincipalType": "User", "PrincipalName": "alice", "Dir": "/nowhere", "Mechanism": "PLAIN",
		"ReplicaID": -1, "ReplicaState.ID": -1, "MaxBytes": 1 << 20, "PartitionMaxBytes": 1 << 20, "SessionEpoch": -1, "CurrentLeaderEpoch": -1,
		"SessionTimeoutMillis": 10_000, "RebalanceTimeoutMillis": 10_000, "TransactionTimeoutMillis": 10_000, "TimeoutMillis": 5000,
		"Acks": -1, "NumPartitions": 1, "ReplicationFactor": 1, "Count": 2, "Timestamp": -1, "Iterations": 4096, "Upsertions.Mechanism": 1, "Deletions.Mechanism": 1, "Replicas": 1,
		"ResourceType": 2, "ResourcePatternType": 3, "Operation": 3, "PermissionType": 3, "MaxLifetimeMillis": -1, "Offset": 0,
		"Records": batch(), "Salt": []byte("salt"), "SaltedPassword": make([]byte, 32), "HMAC": []byte("no such token"),
		"ResponsePartitionLimit": 100, "DurationFilterMillis": -1, "ResourceTypes": 2, "Feature": "transaction.version", "MaxVersionLevel": 2, "UpgradeType": 1,
	}
}

// absent are lists and structures that ordinary requests leave out. A mutation adds them.
var absent = []string{
	"ForgottenTopics", "ReplicaAssignment", "Assignment", "Cursor", "Deletions", "StatesFilter", "TypesFilter", "StateFilters", "ProducerIDFilters", "Configs",
	"ConfigNames", "Renewers", "Owners",
}

// plausible returns a request about what exists.
func plausible(key, version int16, k known) kmsg.Request {
	request := kmsg.RequestForKey(key)
	request.SetVersion(version)
	fill(reflect.ValueOf(request).Elem(), "", k.values())
	if leave, ok := request.(*kmsg.ConsumerGroupHeartbeatRequest); ok {
		leave.Topics, leave.MemberEpoch = []kmsg.ConsumerGroupHeartbeatRequestTopic{}, 0
	}
	if fetch, ok := request.(*kmsg.ShareFetchRequest); ok {
		fetch.MaxRecords, fetch.BatchSize, fetch.ForgottenTopicsData = 100, 100, nil
		fetch.Topics[0].Partitions[0].AcknowledgementBatches = nil // A new session has no records yet.
	}
	if acknowledge, ok := request.(*kmsg.ShareAcknowledgeRequest); ok {
		acknowledge.ShareSessionEpoch = 1
		acknowledge.Topics[0].Partitions[0].AcknowledgementBatches[0].AcknowledgeTypes[0] = 1 // This accepts the record.
	}
	if remove, ok := request.(*kmsg.DeleteTopicsRequest); ok {
		remove.Topics[0].TopicID = [16]byte{} // either the name or the id
	}
	if describe, ok := request.(*kmsg.DescribeQuorumRequest); ok {
		describe.Topics[0].Topic = "__cluster_metadata"
	}
	return request
}

// fill sets the fields of a structure that values names, and gives each list one element.
func fill(structure reflect.Value, parent string, values map[string]any) {
	if defaults := structure.Addr().MethodByName("Default"); defaults.IsValid() {
		version := structure.FieldByName("Version")
		before := int64(0)
		if version.IsValid() {
			before = version.Int()
		}
		defaults.Call(nil)
		if version.IsValid() {
			version.SetInt(before)
		}
	}
	for i := range structure.NumField() {
		field, name := structure.Field(i), structure.Type().Field(i).Name
		if name == "Version" || name == "UnknownTags" {
			continue
		}
		value, set := values[parent+"."+name]
		if !set {
			value, set = values[name]
		}
		set = set && value != nil
		if slices.Contains(absent, name) && (name != "Configs" || structure.FieldByName("NumPartitions").IsValid()) {
			continue
		}
		fillField(field, name, value, set, values)
	}
}

func fillField(field reflect.Value, name string, value any, set bool, values map[string]any) {
	switch field.Kind() {
	case reflect.Struct:
		fill(field, name, values)
	case reflect.Slice:
		if field.Type().Elem().Kind() == reflect.Uint8 {
			if set {
				field.SetBytes(value.([]byte))
			}
			return
		}
		field.Set(reflect.MakeSlice(field.Type(), 1, 1))
		fillField(field.Index(0), name, value, set, values)
	case reflect.Pointer:
		if set {
			field.Set(reflect.New(field.Type().Elem()))
			fillField(field.Elem(), name, value, set, values)
		}
	default:
		if set && reflect.TypeOf(value).ConvertibleTo(field.Type()) && (field.Kind() == reflect.String) == (reflect.TypeOf(value).Kind() == reflect.String) {
			field.Set(reflect.ValueOf(value).Convert(field.Type()))
		}
	}
}

// A mutation spoils one field of a request.
type mutation struct {
	path string // such as Topics.Partitions.Partition
	what string
	do   func(field reflect.Value)
}

// mutations returns what can be wrong with the fields of a structure.
func mutations(structure reflect.Value, path string, k known) []mutation {
	var all []mutation
	for i := range structure.NumField() {
		name := structure.Type().Field(i).Name
		if name == "Version" || name == "UnknownTags" {
			continue
		}
		at := strings.TrimPrefix(path+"."+name, ".")
		add := func(what string, do func(reflect.Value)) { all = append(all, mutation{at, what, do}) }
		field := structure.Field(i)
		kind := field.Kind()
		if kind == reflect.Pointer {
			add("null", func(v reflect.Value) { v.SetZero() })
			if field.Type().Elem().Kind() == reflect.String {
				kind = reflect.String
			} else {
				add("one", func(v reflect.Value) {
					v.Set(reflect.New(v.Type().Elem()))
					fill(v.Elem(), name, k.values())
				})
			}
		}
		switch kind {
		case reflect.Struct:
			all = append(all, mutations(field, at, k)...)
		case reflect.String:
			for _, text := range [][2]string{{"empty", ""}, {"unknown", "no-such"}, {"illegal", "a/b c\x00"}, {"long", strings.Repeat("x", 300)}} {
				add(text[0], func(v reflect.Value) { setText(v, text[1]) })
			}
		case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
			small := int64(7)
			if name == "TimeoutMillis" { // within 7 ms, the answer would depend on how busy the machine is
				small = 7000
			}
			for _, number := range []int64{-5, math.MinInt64, math.MaxInt64, small} {
				what, known := map[int64]string{math.MinInt64: "lowest", math.MaxInt64: "highest"}[number]
				if !known {
					what = strconv.FormatInt(number, 10)
				}
				add(what, func(v reflect.Value) { v.SetInt(clamp(v, number)) })
			}
		case reflect.Float64:
			add("negative", func(v reflect.Value) { v.SetFloat(-1) })
			add("NaN", func(v reflect.Value) { v.SetFloat(math.NaN()) })
		case reflect.Array:
			add("zero", func(v reflect.Value) { v.SetZero() })
			add("unknown", func(v reflect.Value) { v.Index(0).SetUint(99) })
		case reflect.Slice:
			all = append(all, listMutations(field, at, k)...)
		default:
		}
	}
	return all
}

func listMutations(list reflect.Value, path string, k known) []mutation {
	all := []mutation{
		{path, "null", func(v reflect.Value) { v.SetZero() }},
		{path, "empty", func(v reflect.Value) { v.Set(reflect.MakeSlice(v.Type(), 0, 0)) }},
	}
	element := list.Type().Elem()
	if element.Kind() == reflect.Uint8 {
		return append(all, mutation{path, "garbage", func(v reflect.Value) { v.SetBytes([]byte(strings.Repeat("garbage ", 20))) }})
	}
	if list.Len() == 0 {
		return append(all, mutation{path, "one", func(v reflect.Value) {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			fillField(v.Index(0), path[strings.LastIndex(path, ".")+1:], nil, false, k.values())
		}})
	}
	all = append(all, mutation{path, "twice", func(v reflect.Value) { v.Set(reflect.Append(v, v.Index(0))) }})
	if element.Kind() == reflect.Struct {
		return append(all, mutations(list.Index(0), path, k)...)
	}
	if element.Kind() == reflect.String {
		return append(all, mutation{path, "unknown", func(v reflect.Value) { v.Index(0).SetString("no-such") }},
			mutation{path, "empty name", func(v reflect.Value) { v.Index(0).SetString("") }})
	}
	if element.Kind() != reflect.Array {
		return append(all, mutation{path, "negative element", func(v reflect.Value) { v.Index(0).SetInt(-5) }},
			mutation{path, "unknown element", func(v reflect.Value) { v.Index(0).SetInt(99) }})
	}
	return all
}

func setText(v reflect.Value, text string) {
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.ValueOf(&text))
		return
	}
	v.SetString(text)
}

// clamp returns the number that v can hold and that is closest.
func clamp(v reflect.Value, number int64) int64 {
	bits := v.Type().Bits()
	return min(max(number, -1<<(bits-1)), 1<<(bits-1)-1)
}

// apply spoils a request.
func (m mutation) apply(request kmsg.Request) {
	at := reflect.ValueOf(request).Elem()
	for name := range strings.SplitSeq(m.path, ".") {
		if at.Kind() == reflect.Slice {
			at = at.Index(0)
		}
		at = at.FieldByName(name)
	}
	m.do(at)
}

// batch returns a batch with one record.
func batch() []byte {
	record := kmsg.Record{Key: []byte("key"), Value: []byte("value")}
	record.Length = int32(len(record.AppendTo(nil))) - 1 // its own length, 0, takes one byte
	b := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: 1_700_000_000_000, MaxTimestamp: 1_700_000_000_000,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil),
	}
	raw := b.AppendTo(nil)
	wire.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	wire.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}
