package clustertest

import (
	"errors"
	"net/http"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/server"
)

func TestSubscriptionEndsWithItsAccess(t *testing.T) {
	folder, ctx := t.TempDir(), boundedContext(t)
	must(certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"127.0.0.1"}}, Clients: []string{"admin"}}))
	node := must(server.New(server.Config{
		Data: "data", Storage: vfs.NewMem(), Kafka: []server.Listener{{Bind: "127.0.0.1:0"}}, HTTP: "127.0.0.1:0",
		Certs: folder, TLS: server.TLSOptional, ClientCerts: server.ClientCertsRequested, Auth: server.AuthRequired,
	}))
	defer node.Close()
	config := client.Config{HTTP: []string{node.Addresses().HTTP}, Security: client.Security{TLS: must(client.ReadCertificates(folder))}}
	for _, address := range node.Addresses().Kafka {
		config.Brokers = append(config.Brokers, address)
	}
	c := must(client.New(config))
	defer c.Close()
	create(t, c, "t", 1)
	appendTo(t, c, "k", "allowed", "x")
	admin := must(kadm.NewOptClient(must(config.KafkaOptions())...))
	defer admin.Close()
	must(admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}}))
	acl := kadm.NewACLs().Allow("User:alice").AllowHosts("*").Topics("t").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	must(admin.CreateACLs(ctx, acl))

	alice := must(client.New(client.Config{HTTP: config.HTTP, Security: client.Security{User: "alice", Password: "secret"}}))
	defer alice.Close()
	ids, failure := "", error(nil)
	for event, err := range alice.Stream("t", "k").Subscribe(ctx, client.StreamSubscription{}) {
		if ids, failure = ids+event.ID, err; event.ID == "allowed" {
			must(admin.DeleteACLs(ctx, acl))
			appendTo(t, c, "k", "secret", "x")
		}
	}
	if rejection, ok := errors.AsType[*client.StatusError](failure); !ok || rejection.Status != http.StatusForbidden || ids != "allowed" {
		t.Errorf("got %q, %v", ids, failure)
	}
}
