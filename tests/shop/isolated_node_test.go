package shop_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
)

// TestIsolatedNode separates the node that the services ask first from its peers, and then revokes
// the access of two users. Clients can still reach that node, but it never learns of the change.
func TestIsolatedNode(t *testing.T) {
	for _, shopUser := range []string{"shop", "admin"} {
		t.Run("services log in as "+shopUser, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				defer time.Sleep(5 * time.Minute) // fasthttp's client has goroutines that outlive Close.
				testIsolatedNode(t, shopUser)
			})
		})
	}
}

func testIsolatedNode(t *testing.T, shopUser string) {
	folder, pipes := t.TempDir(), network.NewPipes()
	if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"n1", "shop"}, 2: {"n2"}, 3: {"n3"}}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	peers := map[int32]string{1: "n1:33145", 2: "n2:33145", 3: "n3:33145"}
	disks := map[int32]vfs.FS{1: vfs.NewMem(), 2: vfs.NewMem(), 3: vfs.NewMem()}
	start := func(id int32) *server.Server {
		host := fmt.Sprintf("n%d", id)
		node, err := server.New(server.Config{
			Node: id, Peers: peers, Storage: disks[id], Network: pipes.Host(host), SegmentBytes: 16 << 20, TailBytes: 1 << 20,
			Kafka: []server.Listener{{Bind: host + ":9092"}}, HTTP: host + ":9644", Certs: folder, Auth: server.AuthRequired,
		})
		if err != nil {
			t.Fatal(err)
		}
		return node
	}
	first := start(1)
	defer func() { _ = first.Close() }()
	defer start(2).Close()
	defer start(3).Close()
	time.Sleep(5 * time.Second)
	certificates, err := client.ReadCertificates(folder)
	if err != nil {
		t.Fatal(err)
	}
	s := &securedShop{t: t, tls: certificates.Clone()}
	s.tls.GetClientCertificate = nil
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		return pipes.Host("client").Dial(ctx, address)
	}
	as := func(user string, hosts ...string) client.Config {
		config := client.Config{Dial: dial, Security: s.as(user)}
		if user == "admin" {
			config.Security = client.Security{TLS: certificates}
		}
		for _, host := range hosts {
			config.Brokers, config.HTTP = append(config.Brokers, host+":9092"), append(config.HTTP, host+":9644")
		}
		return config
	}
	connect := func(config client.Config) *kgo.Client {
		options, err := config.KafkaOptions()
		if err != nil {
			t.Fatal(err)
		}
		kafka, err := kgo.NewClient(options...)
		if err != nil {
			t.Fatal(err)
		}
		return kafka
	}
	s.admin = kadm.NewClient(connect(as("admin", "n2")))
	defer s.admin.Close()
	everything := func(user string) *kadm.ACLBuilder {
		return kadm.NewACLs().Topics("*").Clusters().Allow("User:" + user).AllowHosts().Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral)
	}
	for _, user := range []string{"shop", "customer", "deleted", "revoked"} {
		s.addUser(user)
		s.allow(everything(user))
	}

	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- shop.Run(ctx, shop.Config{
			Client: as(shopUser, "n1", "n2", "n3"), Certs: folder, FS: vfs.NewMem(), Address: "shop:8088", Listen: pipes.Host("shop").Listen,
		})
	}()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	time.Sleep(5 * time.Second)

	status := func(user, address, path string) int {
		c := web.NewClient(address, dial, as(user).Security)
		defer c.Close()
		response, err := c.Do(t.Context(), web.Call{Path: path})
		if response.Status == 0 {
			t.Fatal(err)
		}
		return response.Status
	}
	expect := func(want int, user, address, path string) {
		t.Helper()
		if got := status(user, address, path); got != want {
			t.Errorf("%s at %s as %s: status %d, want %d", path, address, user, got, want)
		}
	}
	order := func(id string) {
		t.Helper()
		customer := gateway.NewClient("shop:8088", dial, s.as("customer"))
		defer customer.Close()
		_, token, err := customer.Submit(t.Context(), gateway.NewOrder{OrderID: id, CustomerID: "c", Lines: []gateway.NewLine{{SKU: "A", Quantity: 1}}}, "")
		var view api.View
		if err == nil {
			view, err = customer.Order(t.Context(), id, gateway.GetOptions{Token: token, Until: api.Shipped, Wait: 10 * time.Second})
		}
		if err != nil || view.Status != api.Shipped {
			t.Errorf("order %s: status %q, error %v", id, view.Status, err)
		}
	}
	askFirstNode := func(kafka *kgo.Client) error {
		_, err := kafka.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrMetadataRequest())
		return err
	}
	open := connect(as("revoked", "n1"))
	defer open.Close()
	if err := askFirstNode(open); err != nil {
		t.Fatal(err)
	}
	expect(http.StatusOK, "revoked", "shop:8088", "/v1/orders")
	order("before")

	// The node may give up its shards at different times. In between, franz-go repeats a fetch that
	// has failed in part without a pause, and virtual time would stand still without latency.
	pipes.SetLatency(time.Millisecond)
	for _, other := range []string{"n2", "n3"} {
		pipes.Block("n1", other)
		pipes.Block(other, "n1")
	}
	time.Sleep(3 * time.Second)
	s.admin.Close()
	s.admin = kadm.NewClient(connect(as("admin", "n2")))
	defer s.admin.Close()
	_, aclErr := s.admin.DeleteACLs(t.Context(), everything("revoked"))
	_, userErr := s.admin.AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "deleted", Mechanism: kadm.ScramSha256}}, nil)
	if err := errors.Join(aclErr, userErr); err != nil {
		t.Fatal(err)
	}
	s.addUser("new")
	time.Sleep(10 * time.Second)

	for _, user := range []string{"revoked", "deleted", "new"} {
		for _, path := range []string{"/v1/access?operation=read&resource=topic:order-events", "/v1/topics", "/v1/cluster"} {
			expect(http.StatusServiceUnavailable, user, "n1:9644", path)
		}
	}
	expect(http.StatusServiceUnavailable, "admin", "n1:9644", "/v1/access?principal=User:revoked&operation=describe&resource=cluster")
	expect(http.StatusOK, "admin", "n1:9644", "/v1/cluster")
	asked := time.Now()
	expect(http.StatusServiceUnavailable, "admin", "n1:9644", "/v1/topics/order-events/streams/before")
	if waited := time.Since(asked); waited > time.Second {
		t.Errorf("the isolated node kept a client waiting for %v of virtual time", waited)
	}
	if askFirstNode(open) == nil {
		t.Error("the isolated node serves an open Kafka connection of a revoked user")
	}
	for user, want := range map[string]bool{"deleted": false, "admin": true} {
		kafka := connect(as(user, "n1"))
		if err := askFirstNode(kafka); (err == nil) != want {
			t.Errorf("new Kafka connection of %s to the isolated node: error %v", user, err)
		}
		kafka.Close()
	}
	expect(http.StatusForbidden, "revoked", "shop:8088", "/v1/orders")
	expect(http.StatusUnauthorized, "deleted", "shop:8088", "/v1/orders")
	for i := range 3 {
		order(fmt.Sprint("during-", i))
	}

	// A restart does not help, and must not make the node hold on to its clients.
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	first = start(1)
	time.Sleep(10 * time.Second)
	asked = time.Now()
	expect(http.StatusServiceUnavailable, "revoked", "n1:9644", "/v1/topics")
	deleted := connect(as("deleted", "n1"))
	defer deleted.Close()
	if askFirstNode(deleted) == nil {
		t.Error("the restarted node serves a deleted user")
	}
	// The Kafka client spends four seconds on its own retries.
	if waited := time.Since(asked); waited > 5*time.Second {
		t.Errorf("the restarted node kept two clients waiting for %v of virtual time", waited)
	}
	expect(http.StatusOK, "admin", "n1:9644", "/v1/cluster")

	pipes.UnblockAll()
	time.Sleep(15 * time.Second)
	expect(http.StatusOK, "new", "n1:9644", "/v1/access")
	expect(http.StatusForbidden, "revoked", "n1:9644", "/v1/cluster")
}
