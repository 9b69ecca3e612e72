package auditlog_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/security/access"
	"github.com/stela-db/stela/tests/testcluster"
)

// longest bounds how long anything may take, with the race detector and on a busy machine.
const longest = 3 * time.Minute

const secret = "correct-horse-battery-staple"

// A cluster is three nodes in memory. Clients that do not log in may do everything from this machine, as long as it changes over.
type cluster struct {
	*testcluster.Cluster
	t *testing.T
}

func newCluster(t *testing.T, auth server.Auth) *cluster {
	return &cluster{t: t, Cluster: testcluster.Embedded(t, 3, func(c *server.Config) {
		c.Auth, c.Timing.Heartbeat = auth, 2*time.Second
	})}
}

// client returns a client that has logged in, unless the user is "".
func (c *cluster) client(user string, options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	options = append(options, kgo.SeedBrokers(c.Brokers()...))
	if user != "" {
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: secret}.AsSha256Mechanism()))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(client.Close)
	return client
}

// An event is what the tests look at in a record of the audit log.
type event struct {
	Principal, Host, Via, Operation, ResourceType, ResourceName, Error string
	Allowed                                                            bool
	Count                                                              int64
}

// log reads the audit log as administrators do, until it has what is wanted.
func (c *cluster) log(ctx context.Context, wanted func([]event) error) (text string) {
	c.t.Helper()
	consumer := c.client("admin", kgo.ConsumeTopics(access.AuditTopic))
	defer consumer.Close()
	var events []event
	for {
		err := wanted(events)
		if err == nil {
			return text
		}
		fetches := consumer.PollFetches(ctx)
		if ctx.Err() != nil {
			c.t.Fatalf("%v in %s", err, text)
		}
		fetches.EachError(func(_ string, _ int32, err error) { c.t.Error(err) })
		fetches.EachRecord(func(r *kgo.Record) {
			var e event
			if err := json.Unmarshal(r.Value, &e); err != nil || string(r.Key) != e.Principal {
				c.t.Errorf("record %s of %s: %v", r.Value, r.Key, err)
			}
			events = append(events, e)
			text += string(r.Value) + "\n"
		})
	}
}

// actions are one of each kind.
func actions() []struct {
	via     string
	request kmsg.Request
	want    event // of an administrator, and with another principal of a client that is refused
} {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "orders", 1, -1
	create := kmsg.NewPtrCreateTopicsRequest()
	create.TimeoutMillis, create.Topics = 60_000, []kmsg.CreateTopicsRequestTopic{topic}

	more := kmsg.NewPtrCreatePartitionsRequest()
	more.TimeoutMillis = 60_000
	more.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "orders", Count: 2}}

	// Somebody may set a secret that no Stela knows.
	configs := kmsg.NewPtrIncrementalAlterConfigsRequest()
	configs.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "ssl.keystore.password", Value: new(secret)}},
	}}
	replace := kmsg.NewPtrAlterConfigsRequest()
	replace.Resources = []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders",
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("1234567")}},
	}}

	records := kmsg.NewPtrDeleteRecordsRequest()
	records.TimeoutMillis = 60_000
	records.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "orders", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}}}

	acl := kmsg.NewPtrCreateACLsRequest()
	acl.Creations = []kmsg.CreateACLsRequestCreation{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "other", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:bob", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
	}}
	revoke := kmsg.NewPtrDeleteACLsRequest()
	revoke.Filters = []kmsg.DeleteACLsRequestFilter{{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Principal: new("User:bob"),
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}}

	user := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	user.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: "carol", Mechanism: 1, Iterations: 4096, Salt: []byte(secret), SaltedPassword: []byte(secret + "1234"),
	}}

	groups := kmsg.NewPtrDeleteGroupsRequest()
	groups.Groups = []string{"workers"}
	offsets := kmsg.NewPtrOffsetDeleteRequest()
	offsets.Group = "workers"
	offsets.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}

	remove := kmsg.NewPtrDeleteTopicsRequest()
	remove.TimeoutMillis, remove.TopicNames = 60_000, []string{"orders"}
	remove.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new("orders")}}

	const cluster = access.ClusterName
	return []struct {
		via     string
		request kmsg.Request
		want    event
	}{
		{"create_topics", create, event{Operation: "Create", ResourceType: "Topic", ResourceName: "orders"}},
		{"create_partitions", more, event{Operation: "Alter", ResourceType: "Topic", ResourceName: "orders"}},
		{"incremental_alter_configs", configs, event{Operation: "AlterConfigs", ResourceType: "Cluster", ResourceName: cluster}},
		{"alter_configs", replace, event{Operation: "AlterConfigs", ResourceType: "Topic", ResourceName: "orders"}},
		{"delete_records", records, event{Operation: "Delete", ResourceType: "Topic", ResourceName: "orders"}},
		{"create_acls", acl, event{Operation: "Alter", ResourceType: "Cluster", ResourceName: cluster}},
		{"delete_acls", revoke, event{Operation: "Alter", ResourceType: "Cluster", ResourceName: cluster}},
		{"alter_user_scram_credentials", user, event{Operation: "Alter", ResourceType: "User", ResourceName: "carol"}},
		{"offset_delete", offsets, event{Operation: "Delete", ResourceType: "Group", ResourceName: "workers", Error: "GROUP_ID_NOT_FOUND"}},
		{"delete_groups", groups, event{Operation: "Delete", ResourceType: "Group", ResourceName: "workers", Error: "GROUP_ID_NOT_FOUND"}},
		{"delete_topics", remove, event{Operation: "Delete", ResourceType: "Topic", ResourceName: "orders"}},
	}
}

// changeToken creates, renews and removes a delegation token.
func changeToken(ctx context.Context, t *testing.T, client *kgo.Client) (id, secret string) {
	t.Helper()
	created, err := kmsg.NewPtrCreateDelegationTokenRequest().RequestWith(ctx, client.Broker(1))
	if err != nil || created.ErrorCode != 0 {
		t.Fatalf("%+v, %v", created, err)
	}
	renew := kmsg.NewPtrRenewDelegationTokenRequest()
	renew.HMAC, renew.RenewTimeMillis = created.HMAC, -1
	if renewed, err := renew.RequestWith(ctx, client.Broker(1)); err != nil || renewed.ErrorCode != 0 {
		t.Errorf("%+v, %v", renewed, err)
	}
	expire := kmsg.NewPtrExpireDelegationTokenRequest()
	expire.HMAC, expire.ExpiryPeriodMillis = created.HMAC, -1
	if expired, err := expire.RequestWith(ctx, client.Broker(1)); err != nil || expired.ErrorCode != 0 {
		t.Errorf("%+v, %v", expired, err)
	}
	return created.TokenID, base64.StdEncoding.EncodeToString(created.HMAC)
}

// TestAuditLog does and refuses one of each kind of administrative action, and looks for them after another node leads, and again after all
// nodes were restarted.
func TestAuditLog(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), longest)
	defer cancel()
	c := newCluster(t, server.AuthOptional)
	for _, user := range []string{"admin", "alice"} {
		results, err := kadm.NewClient(c.client("")).AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: secret}})
		if err != nil || results.Error() != nil {
			t.Fatal(err, results.Error())
		}
	}
	admin, alice := c.client("admin"), c.client("alice", kgo.DefaultProduceTopic("kept"), kgo.DisableIdempotentWrite())
	var wanted []event
	for _, action := range actions() {
		if action.via == "delete_records" { // A trim of an empty partition changes nothing.
			producer := c.client("admin", kgo.RecordPartitioner(kgo.ManualPartitioner()))
			if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := alice.Broker(1).Request(ctx, action.request); err != nil {
			t.Errorf("%s of alice: %v", action.via, err)
		}
		for _, shard := range admin.RequestSharded(ctx, action.request) {
			if shard.Err != nil && !errors.Is(shard.Err, kerr.GroupIDNotFound) {
				t.Errorf("%s of admin: %v", action.via, shard.Err)
			}
		}
		allowed := action.want
		allowed.Principal, allowed.Via, allowed.Allowed = "User:admin", action.via, true
		wanted = append(wanted, allowed)
	}
	token, tokenSecret := changeToken(ctx, t, admin)
	for _, via := range []string{"renew_delegation_token", "expire_delegation_token"} {
		wanted = append(wanted, event{
			Principal: "User:admin", Via: via, Operation: "Alter", ResourceType: "DelegationToken", ResourceName: token, Allowed: true,
		})
	}
	for _, refused := range []event{
		{Operation: "Create", ResourceType: "Topic", ResourceName: "orders"},
		{Operation: "Alter", ResourceType: "Topic", ResourceName: "orders"},
		{Operation: "AlterConfigs", ResourceType: "Cluster", ResourceName: access.ClusterName},
		{Operation: "AlterConfigs", ResourceType: "Topic", ResourceName: "orders"},
		{Operation: "Delete", ResourceType: "Topic", ResourceName: "orders"},
		{Operation: "Alter", ResourceType: "Cluster", ResourceName: access.ClusterName},
		{Operation: "Delete", ResourceType: "Group", ResourceName: "workers"},
		{Operation: "Write", ResourceType: "Topic", ResourceName: "kept"},
		{Operation: "Read", ResourceType: "Topic", ResourceName: access.AuditTopic},
	} {
		refused.Principal = "User:alice"
		wanted = append(wanted, refused)
	}
	wanted = append(wanted,
		event{Principal: string(access.Anonymous), Via: "SCRAM-SHA-256", Operation: "Authenticate", ResourceType: "User", ResourceName: "mallory"})
	topics, err := kadm.NewClient(admin).ListTopicsWithInternal(ctx, access.AuditTopic)
	if err != nil || !topics[access.AuditTopic].IsInternal || len(topics[access.AuditTopic].Partitions) != 2 {
		t.Fatalf("topic: %+v, %v", topics, err)
	}
	refuse(ctx, t, c, alice, topics[access.AuditTopic].ID)

	has := func(events []event) error {
		for _, want := range wanted {
			if !slices.ContainsFunc(events, func(e event) bool {
				return e.Principal == want.Principal && e.Host == "127.0.0.1" && (want.Via == "" || e.Via == want.Via) && e.Operation == want.Operation &&
					e.ResourceType == want.ResourceType && e.ResourceName == want.ResourceName && e.Allowed == want.Allowed && e.Error == want.Error
			}) {
				return fmt.Errorf("no record like %+v", want)
			}
		}
		return nil
	}
	c.Stop(int(topics[access.AuditTopic].Partitions[0].Leader))
	text := c.log(ctx, has)
	for _, hidden := range []string{secret, "Y29ycmVjdC1ob3Jz", tokenSecret} { // also in base64
		if strings.Contains(text, hidden) {
			t.Errorf("the log tells a secret: %s", text)
		}
	}
	if !strings.Contains(text, "ssl.keystore.password") || !strings.Contains(text, "1234567") {
		t.Errorf("the log does not tell which configs were changed: %s", text)
	}
	c.StopAll()
	c.StartAll()
	c.log(ctx, has)
}

// refuse has alice do what she may not, and an unknown user log in. Nobody may write to the log.
func refuse(ctx context.Context, t *testing.T, c *cluster, alice *kgo.Client, log kadm.TopicID) {
	t.Helper()
	if err := c.client("mallory").Ping(ctx); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("an unknown user: %v", err)
	}
	admin := kadm.NewClient(c.client("admin"))
	if _, err := admin.CreateTopic(ctx, 1, -1, nil, "kept"); err != nil {
		t.Fatal(err)
	}
	acls := kadm.NewACLs().Topics("*").Allow("User:alice").AllowHosts().Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral)
	if _, err := admin.CreateACLs(ctx, acls); err != nil {
		t.Fatal(err)
	}
	if err := alice.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("alice writes: %v", err)
	}
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Topics = []kmsg.FetchRequestTopic{{TopicID: log, Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20, CurrentLeaderEpoch: -1}}}}
	response, err := alice.Broker(1).Request(ctx, fetch)
	if err != nil {
		t.Fatal(err)
	}
	if p := response.(*kmsg.FetchResponse).Topics[0].Partitions[0]; p.ErrorCode != kerr.TopicAuthorizationFailed.Code || len(p.RecordBatches) > 0 {
		t.Errorf("alice reads the audit log: %d, %d bytes", p.ErrorCode, len(p.RecordBatches))
	}
	forged := &kgo.Record{Topic: access.AuditTopic, Value: []byte("{}")}
	if err := c.client("admin").ProduceSync(ctx, forged).FirstErr(); !errors.Is(err, kerr.InvalidTopicException) {
		t.Errorf("an administrator writes to the audit log: %v", err)
	}
}

func TestNothingIsRecordedWithoutAccessControl(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), longest)
	defer cancel()
	admin := kadm.NewClient(newCluster(t, server.AuthOff).client(""))
	if _, err := admin.CreateTopic(ctx, 1, -1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	if topics, err := admin.ListTopicsWithInternal(ctx); err != nil || len(topics) != 1 || !topics.Has("orders") {
		t.Errorf("topics: %v, %v", topics.Names(), err)
	}
}
