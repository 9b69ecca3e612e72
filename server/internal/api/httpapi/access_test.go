package httpapi_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/api/httpapi"
)

// A securedNode requires its clients to log in. It takes TLS and plaintext. admin has a certificate and may do everything.
type securedNode struct {
	t     *testing.T
	admin *kadm.Client
	dial  func(ctx context.Context, network, address string) (net.Conn, error)
	tls   *tls.Config // with the certificate of admin
}

func withSecuredNode(t *testing.T, test func(*securedNode), change ...func(*server.Config)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"n1"}}, Clients: []string{"admin"}}); err != nil {
			t.Fatal(err)
		}
		pipes := network.NewPipes()
		config := server.Config{
			Storage: vfs.NewMem(), Network: pipes.Host("n1"), SegmentBytes: 16 << 20, TailBytes: 1 << 20,
			Kafka: []server.Listener{{Bind: "n1:9092"}}, HTTP: "n1:9644", Version: "test",
			Certs: folder, TLS: server.TLSOptional, ClientCerts: server.ClientCertsRequested, Auth: server.AuthRequired,
			Fatal: func(err error) { t.Errorf("fatal: %v", err) },
		}
		for _, f := range change {
			f(&config)
		}
		s, err := server.New(config)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- s.Run(ctx) }()
		defer func() {
			stop()
			if err := <-ended; err != nil {
				t.Errorf("end: %v", err)
			}
		}()
		n := &securedNode{t: t, dial: func(ctx context.Context, _, address string) (net.Conn, error) {
			return pipes.Host("client").Dial(ctx, address)
		}}
		if n.tls, err = client.ReadCertificates(folder); err != nil {
			t.Fatal(err)
		}
		options, err := client.Config{Brokers: []string{"n1:9092"}, Dial: n.dial, Security: client.Security{TLS: n.tls}}.KafkaOptions()
		if err != nil {
			t.Fatal(err)
		}
		kafka, err := kgo.NewClient(append(options, kgo.MetadataMinAge(10*time.Millisecond))...)
		if err != nil {
			t.Fatal(err)
		}
		defer kafka.Close()
		n.admin = kadm.NewClient(kafka)
		for start := time.Now(); s.Ready() != nil; time.Sleep(10 * time.Millisecond) {
			if time.Since(start) > 10*time.Second {
				t.Fatal(s.Ready())
			}
		}
		test(n)
	})
}

// who is a client's credentials.
type who struct {
	user, password string
	certificate    bool // of admin
	plaintext      bool
}

// send sends one request on a connection of its own. The caller closes the response's body.
func (n *securedNode) send(as who, method, target, body string, header ...string) *http.Response {
	n.t.Helper()
	config := n.tls.Clone()
	if !as.certificate {
		config.GetClientCertificate = nil
	}
	config.ServerName = "n1"
	transport := &http.Transport{DialContext: n.dial, TLSClientConfig: config, DisableKeepAlives: true}
	scheme := "https"
	if as.plaintext {
		scheme = "http"
	}
	request, err := http.NewRequestWithContext(n.t.Context(), method, scheme+"://n1:9644"+target, strings.NewReader(body))
	if err != nil {
		n.t.Fatal(err)
	}
	for i := 0; i+1 < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	if as.user != "" {
		request.SetBasicAuth(as.user, as.password)
	}
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		n.t.Fatalf("%s %s: %v", method, target, err)
	}
	return response
}

// request is send for a response that is read at once.
func (n *securedNode) request(as who, method, target, body string, header ...string) (int, http.Header, string) {
	n.t.Helper()
	response := n.send(as, method, target, body, header...)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		n.t.Fatal(err)
	}
	return response.StatusCode, response.Header, string(text)
}

func (n *securedNode) addUser(name, password string) {
	n.t.Helper()
	results, err := n.admin.AlterUserSCRAMs(n.t.Context(), nil, []kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}})
	if err == nil {
		err = results.Error()
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

// acl is about everything that a user may do with a topic, or with the cluster if topic is "".
func acl(user, topic string, operation kadm.ACLOperation) *kadm.ACLBuilder {
	b := kadm.NewACLs().Allow("User:" + user).AllowHosts().Operations(operation).ResourcePatternType(kadm.ACLPatternLiteral)
	if topic == "" {
		return b.Clusters()
	}
	return b.Topics(topic)
}

func (n *securedNode) allow(b *kadm.ACLBuilder) {
	n.t.Helper()
	results, err := n.admin.CreateACLs(n.t.Context(), b)
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *securedNode) revoke(b *kadm.ACLBuilder) {
	n.t.Helper()
	results, err := n.admin.DeleteACLs(n.t.Context(), b)
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

// A routeAccess says what a route needs, and has a request to try it.
type routeAccess struct {
	target    string // default: the route's path
	body      string // default: an event that is stored already
	topic     string // that the operation is about; "": the cluster
	group     string // instead of topic
	operation kadm.ACLOperation
	status    int  // of a request that is allowed; default 200
	loggedIn  bool // is enough
	everybody bool
}

var routeAccesses = map[string]routeAccess{
	"GET /health/live":  {everybody: true},
	"GET /health/ready": {everybody: true},
	"GET /openapi.yaml": {loggedIn: true},
	"GET /v1/topics":    {loggedIn: true},
	"GET /v1/access":    {target: "/v1/access?resource=topic:orders&operation=read", topic: "orders", operation: kadm.OpRead},
	"GET /v1/cluster":   {operation: kadm.OpDescribe},
	"GET /metrics":      {operation: kadm.OpDescribe},

	"POST /v1/topics/{topic}/streams/{stream}": {target: "/v1/topics/orders/streams/1", topic: "orders", operation: kadm.OpWrite},
	"GET /v1/topics/{topic}/streams/{stream}":  {target: "/v1/topics/orders/streams/1", topic: "orders", operation: kadm.OpRead},
	"GET /v1/topics/{topic}/events":            {target: "/v1/topics/orders/events", topic: "orders", operation: kadm.OpRead},
	"GET /v1/topics/{topic}/replay":            {target: "/v1/topics/orders/replay?stream=0:1", topic: "orders", operation: kadm.OpRead},
	"GET /v1/topics/{topic}/streams":           {target: "/v1/topics/orders/streams", topic: "orders", operation: kadm.OpRead},

	"DELETE /v1/topics/{topic}/streams/{stream}":                  {target: "/v1/topics/orders/streams/1?before=0", topic: "orders", operation: kadm.OpDelete},
	"GET /v1/topics/{topic}/erasures":                             {target: "/v1/topics/orders/erasures", topic: "orders", operation: kadm.OpDescribe},
	"GET /v1/topics/{topic}/streams/{stream}/erasure":             {target: "/v1/topics/orders/streams/1/erasure", topic: "orders", operation: kadm.OpDescribe},
	"DELETE /v1/topics/{topic}/records/{partition}/{offset}":      {target: "/v1/topics/orders/records/0/0", topic: "orders", operation: kadm.OpDelete, status: 409},
	"GET /v1/topics/{topic}/records/{partition}/{offset}/erasure": {target: "/v1/topics/orders/records/0/0/erasure", topic: "orders", operation: kadm.OpDescribe, status: 404},
	"POST /v1/topics/{topic}/append": {
		target: "/v1/topics/orders/append", body: `{"events":[` + tagged("e0", "1", "order.placed", "") + `]}`, topic: "orders", operation: kadm.OpWrite,
	},

	"GET /v1/topics/{topic}/records":  {target: "/v1/topics/orders/records", topic: "orders", operation: kadm.OpRead},
	"POST /v1/topics/{topic}/records": {target: "/v1/topics/public/records", topic: "public", operation: kadm.OpWrite, status: 201},
	"GET /v1/story":                   {target: "/v1/story?id=1", loggedIn: true},

	"POST /v1/topics":           {body: `{"name":"new"}`, topic: "new", operation: kadm.OpCreate, status: 201},
	"GET /v1/topics/{topic}":    {target: "/v1/topics/orders", topic: "orders", operation: kadm.OpDescribe},
	"PATCH /v1/topics/{topic}":  {target: "/v1/topics/old", body: `{"configs":{"retention.ms":1}}`, topic: "old", operation: kadm.OpAlterConfigs},
	"DELETE /v1/topics/{topic}": {target: "/v1/topics/old", topic: "old", operation: kadm.OpDelete, status: 204},

	"GET /v1/topics/{topic}/losses": {target: "/v1/topics/public/losses?config=retention.ms", topic: "public", operation: kadm.OpAlterConfigs},

	"GET /v1/groups":                 {loggedIn: true},
	"GET /v1/groups/{group}":         {target: "/v1/groups/g", group: "g", operation: kadm.OpDescribe},
	"DELETE /v1/groups/{group}":      {target: "/v1/groups/g", group: "g", operation: kadm.OpDelete, status: 204},
	"GET /v1/groups/{group}/reset":   {target: "/v1/groups/g/reset?topic=public&to=earliest", group: "g", operation: kadm.OpDescribe},
	"PUT /v1/groups/{group}/offsets": {target: "/v1/groups/g/offsets", body: toStart, group: "g", operation: kadm.OpRead, status: 204},
	"GET /v1/transactions":           {loggedIn: true},

	"GET /v1/queues":                  {loggedIn: true},
	"GET /v1/queues/{group}":          {target: "/v1/queues/q", group: "q", operation: kadm.OpDescribe},
	"PUT /v1/queues/{group}":          {target: "/v1/queues/q", body: `{"topics":["public"]}`, group: "q", operation: kadm.OpRead},
	"DELETE /v1/queues/{group}":       {target: "/v1/queues/q", group: "q", operation: kadm.OpDelete, status: 204},
	"POST /v1/queues/{group}/reset":   {target: "/v1/queues/q/reset", body: `{"topic":"public","from":"latest"}`, group: "q", operation: kadm.OpRead, status: 204},
	"POST /v1/queues/{group}/redrive": {target: "/v1/queues/idle/redrive", group: "idle", operation: kadm.OpRead, status: 400},

	"GET /v1/topics/{topic}/queues/{group}/messages":                         {target: "/v1/topics/public/queues/q/messages", group: "q", operation: kadm.OpRead},
	"DELETE /v1/topics/{topic}/queues/{group}/messages/{partition}/{offset}": {target: "/v1/topics/public/queues/q/messages/0/999", group: "q", operation: kadm.OpRead, status: 404},

	// TestQueueAccess tries the second permission that these need.
	"POST /v1/topics/{topic}/queues/{group}/receive":     {target: "/v1/topics/public/queues/q/receive", body: "{}", group: "q", operation: kadm.OpRead},
	"POST /v1/topics/{topic}/queues/{group}/acknowledge": {target: "/v1/topics/public/queues/q/acknowledge", body: someReceipt, group: "q", operation: kadm.OpRead, status: 400},

	"GET /v1/tier/verification": {operation: kadm.OpAlter},
	"GET /v1/backup":            {operation: kadm.OpAlter},
	"GET /v1/cluster/nodes":     {operation: kadm.OpDescribe},

	// The node has neither a tier nor a backup.
	"PUT /v1/tier/adoption":            {operation: kadm.OpAlter, status: 409},
	"DELETE /v1/tier/slices/{object}":  {target: "/v1/tier/slices/a", operation: kadm.OpAlter, status: 409},
	"PUT /v1/backup/adoption":          {operation: kadm.OpAlter, status: 409},
	"DELETE /v1/backup/chains/{chain}": {target: "/v1/backup/chains/a", operation: kadm.OpAlter, status: 409},

	// It is no development node.
	"PUT /v1/cluster/advertised": {target: "/v1/cluster/advertised?kafka=localhost:1", operation: kadm.OpAlter, status: 409},

	// The only node can be neither removed nor drained.
	"DELETE /v1/cluster/nodes/{node}":       {target: "/v1/cluster/nodes/1", operation: kadm.OpAlter, status: 409},
	"PUT /v1/cluster/nodes/{node}/drain":    {target: "/v1/cluster/nodes/1/drain", operation: kadm.OpAlter, status: 409},
	"DELETE /v1/cluster/nodes/{node}/drain": {target: "/v1/cluster/nodes/7/drain", operation: kadm.OpAlter, status: 404},

	"GET /v1/cluster/health":     {operation: kadm.OpDescribe},
	"GET /v1/access/self":        {loggedIn: true},
	"GET /v1/access/rules":       {operation: kadm.OpDescribe},
	"GET /v1/access/explanation": {target: "/v1/access/explanation?principal=bob&operation=read&resource=topic:orders", operation: kadm.OpDescribe},
}

// toStart sets a group's offset in the topic public, which alice may always read.
const toStart = `{"topic":"public","partitions":[{"partition":0,"to":0}]}`

// someReceipt is well-formed, but belongs to no topic.
const someReceipt = `{"accept":["AAAAAAAAAAAAf___AAAAAAAAAAA"]}`

func (a routeAccess) acl(user string) *kadm.ACLBuilder {
	if a.group == "" {
		return acl(user, a.topic, a.operation)
	}
	return kadm.NewACLs().Allow("User:" + user).AllowHosts().Operations(a.operation).ResourcePatternType(kadm.ACLPatternLiteral).Groups(a.group)
}

// restore undoes what the requests of routeAccesses create and delete. Most of the time there is
// nothing to undo, so it ignores the responses.
func (n *securedNode) restore() {
	admin := who{certificate: true}
	n.request(admin, "DELETE", "/v1/topics/new", "")
	n.request(admin, "POST", "/v1/topics", `{"name":"old"}`)
	n.request(admin, "POST", "/v1/topics", `{"name":"public","partitions":1}`)
	n.request(admin, "PUT", "/v1/groups/g/offsets", toStart)
	n.request(admin, "PUT", "/v1/queues/q", `{"topics":["public"]}`)
	n.request(admin, "PUT", "/v1/queues/idle", `{"topics":["old"],"configs":{"errors.deadletterqueue.topic.name":""}}`)
}

// TestAccessToEveryRoute tries each route without credentials, with wrong ones, without permission, with permission, and after that was
// revoked. A new route needs a line in routeAccesses.
func TestAccessToEveryRoute(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		yes := "true"
		if _, err := n.admin.CreateTopic(n.t.Context(), 1, -1, map[string]*string{"eventstore.enable": &yes}, "orders"); err != nil {
			t.Fatal(err)
		}
		n.addUser("alice", "secret")
		alice, admin := who{user: "alice", password: "secret"}, who{certificate: true}
		body := "[" + event("e0", "0") + "]"
		if status, _, text := n.request(admin, "POST", "/v1/topics/orders/streams/1", body, "Content-Type", batch); status != 201 {
			t.Fatalf("append as admin: %d %s", status, text)
		}
		if status, _, text := n.request(admin, "DELETE", "/v1/topics/orders/streams/1?before=1&erase=true", ""); status != 202 {
			t.Fatalf("erase as admin: %d %s", status, text)
		}
		n.allow(acl("alice", "public", kadm.OpRead))
		n.allow(acl("alice", "old", kadm.OpWrite)) // for the redrive
		for _, route := range httpapi.Routes() {
			a, known := routeAccesses[route]
			if !known {
				t.Errorf("%s: routeAccesses does not say who may have it", route)
				continue
			}
			method, target, _ := strings.Cut(route, " ")
			if a.target != "" {
				target = a.target
			}
			try := func(situation string, as who, allowed bool, refusal int) {
				t.Helper()
				if allowed {
					n.restore()
				}
				status, header, text := n.request(as, method, target, cmp.Or(a.body, body), "Content-Type", "application/json")
				if allowed && status != cmp.Or(a.status, 200) || !allowed && status != refusal {
					t.Errorf("%s %s: %d %s", route, situation, status, text)
				}
				httpapi.CheckResponse(t, route, status, header, text)
			}
			free := a.everybody || a.loggedIn
			try("without credentials", who{}, a.everybody, 401)
			try("with a wrong password", who{user: "alice", password: "guess"}, a.everybody, 401)
			try("as a user that there is not", who{user: "bob", password: "secret"}, a.everybody, 401)
			try("without permission", alice, free, 403)
			if !free {
				n.allow(a.acl("alice"))
				try("with permission", alice, true, 0)
				n.revoke(a.acl("alice"))
				try("with permission revoked", alice, false, 403)
			}
			try("as admin", admin, true, 0)
		}
	})
}

// Who may write but not read gets no events, and who may describe some topics does not hear of others.
func TestResponsesHaveOnlyWhatIsAllowed(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		yes := "true"
		for _, topic := range []string{"orders", "salaries"} {
			if _, err := n.admin.CreateTopic(n.t.Context(), 1, -1, map[string]*string{"eventstore.enable": &yes}, topic); err != nil {
				t.Fatal(err)
			}
		}
		n.addUser("alice", "secret")
		alice := who{user: "alice", password: "secret"}
		n.allow(acl("alice", "orders", kadm.OpWrite))
		const stream = "/v1/topics/orders/streams/1"
		post := func(id string) (int, string) {
			status, _, text := n.request(alice, "POST", stream, "["+event(id, `"hidden"`)+"]", "Content-Type", batch, "Expected-Version", "none")
			return status, text
		}
		if status, text := post("e0"); status != 201 {
			t.Fatalf("append: %d %s", status, text)
		}
		if status, text := post("e1"); status != 409 || strings.Contains(text, "hidden") {
			t.Errorf("a conflict for who may not read: %d %s", status, text)
		}
		probe := `{"events":[` + tagged("e1", "1", "t", "") + `],"condition":{"failIfEventsMatch":{}}}`
		if status, _, text := n.request(alice, "POST", "/v1/topics/orders/append", probe, "Content-Type", "application/json"); status != 403 {
			t.Errorf("a condition for who may not read: %d %s", status, text)
		}
		n.allow(acl("alice", "orders", kadm.OpRead))
		if status, text := post("e1"); status != 409 || !strings.Contains(text, "hidden") {
			t.Errorf("a conflict for who may read: %d %s", status, text)
		}
		if status, _, text := n.request(alice, "GET", "/v1/topics", ""); status != 200 || !strings.Contains(text, "orders") || strings.Contains(text, "salaries") || strings.Contains(text, "eventstore") {
			t.Errorf("topics: %d %s", status, text)
		}
		n.allow(acl("alice", "orders", kadm.OpDescribeConfigs))
		if _, _, text := n.request(alice, "GET", "/v1/topics", ""); !strings.Contains(text, `"eventstore.enable":"true"`) {
			t.Errorf("topics without configs: %s", text)
		}
		_, _, there := n.request(alice, "GET", "/v1/topics?name=salaries", "")
		_, _, missing := n.request(alice, "GET", "/v1/topics?name=nonesuch", "")
		if strings.ReplaceAll(there, "salaries", "") != strings.ReplaceAll(missing, "nonesuch", "") || !strings.Contains(there, "not-authorized") {
			t.Errorf("a topic that may not be described: %s\none that does not exist: %s", there, missing)
		}
	})
}

// A service that creates its topic at its start must not be told to ask for rights on the whole cluster.
func TestDeniedCreationNamesThePermission(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("alice", "secret")
		status, _, text := n.request(who{user: "alice", password: "secret"}, "POST", "/v1/topics", `{"name":"seats"}`, "Content-Type", "application/json")
		if status != 403 || !strings.Contains(text, "Create on that topic") {
			t.Errorf("%d %s", status, text)
		}
	})
}

func TestLogin(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("alice", "secret")
		for name, test := range map[string]struct {
			as     who
			header []string
			status int
			says   string
		}{
			"a password":                      {who{user: "alice", password: "secret"}, nil, 200, `"User:alice"`},
			"a certificate":                   {who{certificate: true}, nil, 200, `"User:admin"`},
			"a password beside a certificate": {who{user: "alice", password: "secret", certificate: true}, nil, 200, `"User:alice"`},
			"a wrong one beside it":           {who{user: "alice", password: "guess", certificate: true}, nil, 401, "invalid credentials"},
			"a password in clear text":        {who{user: "alice", password: "secret", plaintext: true}, nil, 401, "only over TLS"},
			"an unknown scheme":               {who{certificate: true}, []string{"Authorization", "Digest x"}, 401, "invalid credentials"},
			"garbage":                         {who{certificate: true}, []string{"Authorization", "Basic %"}, 401, "invalid credentials"},
		} {
			status, header, text := n.request(test.as, "GET", "/v1/access", "", test.header...)
			if status != test.status || !strings.Contains(text, test.says) || (status == 401) != (header.Get("WWW-Authenticate") != "") {
				t.Errorf("%s: %d %v %s", name, status, header, text)
			}
		}
	})
}

// The order services ask on behalf of their clients.
func TestQuestionsAboutOthers(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("alice", "secret")
		n.allow(acl("bob", "orders", kadm.OpRead))
		n.allow(kadm.NewACLs().Topics("orders").Allow("User:alice").AllowHosts("10.0.0.7").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral))
		alice, admin := who{user: "alice", password: "secret"}, who{certificate: true}
		folder := t.TempDir()
		if _, err := certs.Create(folder, certs.Set{Clients: []string{"bob"}}); err != nil {
			t.Fatal(err)
		}
		bob, err := certs.OpenClient(folder)
		if err != nil {
			t.Fatal(err)
		}
		certificate := []string{httpserver.ClientCertHeader, httpserver.FormatClientCert(bob.Own())}
		read := func(more ...string) string {
			query := url.Values{"resource": {"topic:orders"}, "operation": {"read"}}
			for i := 0; i+1 < len(more); i += 2 {
				query.Set(more[i], more[i+1])
			}
			return "/v1/access?" + query.Encode()
		}
		for _, test := range []struct {
			as     who
			target string
			header []string
			status int
			says   string
		}{
			{alice, read(), nil, 403, "User:alice may not Read"},
			{alice, read("host", "10.0.0.7"), nil, 200, "User:alice"},
			{alice, read("host", "here"), nil, 400, "not an IP address"},
			{alice, read("principal", "User:bob"), nil, 403, "to ask about others"},
			{alice, read(), certificate, 403, "to ask about others"},
			{admin, read("principal", "User:bob"), nil, 200, "User:bob"},
			{admin, read("principal", "User:ANONYMOUS"), nil, 401, "not-authenticated"},
			{admin, read(), certificate, 200, "User:bob"},
			{admin, read("operation", "write"), certificate, 403, "User:bob may not Write"},
			{admin, read(), []string{httpserver.ClientCertHeader, ":eA==:"}, 400, "Client-Cert"},
			{admin, read("operation", "fly"), nil, 400, "unknown operation"},
			{admin, read("resource", "topic"), nil, 400, "topic:orders"},
			{admin, read("resource", "cluster"), nil, 400, "does not apply"},
			{admin, read("resource", "cluster", "operation", "alter"), nil, 200, "User:admin"},
		} {
			status, _, text := n.request(test.as, "GET", test.target, "", test.header...)
			if status != test.status || !strings.Contains(text, test.says) {
				t.Errorf("%s %v as %+v: %d %s, wanted %d with %q", test.target, test.header != nil, test.as, status, text, test.status, test.says)
			}
		}
	})
}

// Without access control everybody may do everything, and is told so.
func TestAccessOfAnOpenNode(t *testing.T) {
	withNode(t, func(n *node) {
		if status, _, text := n.request("GET", "/v1/access?resource=cluster&operation=alter", ""); status != 200 || !strings.Contains(text, "User:ANONYMOUS") {
			t.Errorf("%d %s", status, text)
		}
	})
	for route := range routeAccesses {
		if !slices.Contains(httpapi.Routes(), route) {
			t.Errorf("routeAccesses has %s, which is no route", route)
		}
	}
}
