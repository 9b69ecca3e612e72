package httpapi_test

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/evolution"
	"github.com/stela-db/stela/internal/schemas/formats"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/api/registry"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	intSchema = `{"schema":"\"int\""}`
	intGUID   = "ef524ea1b91e73173d938ade36c1db32"
)

var asLines = []string{"Content-Type", "application/jsonl"}

func withFormats(c *server.Config) { c.ParseSchema, c.CompileSchema = evolution.Parse, formats.Compile }

func withRegistry(c *server.Config) {
	withFormats(c)
	c.BrokerConfigs = map[string]string{"schema.registry.enable": "true"}
}

// expect sends a request such as "GET /v1/topics", and checks its status and a part of its body.
func (n *securedNode) expect(as who, line, body string, status int, part string, header ...string) {
	n.t.Helper()
	method, target, _ := strings.Cut(line, " ")
	if got, _, text := n.request(as, method, target, body, header...); got != status || !strings.Contains(text, part) {
		n.t.Errorf("%s as %q: %d %s, want %d with %s", line, as.user, got, text, status, part)
	}
}

func (n *securedNode) turnRegistry(on bool) error {
	results, err := n.admin.AlterBrokerConfigs(n.t.Context(), []kadm.AlterConfig{{Name: "schema.registry.enable", Value: new(fmt.Sprint(on))}})
	if err != nil {
		return err
	}
	return results[0].Err
}

// A user without permissions learns nothing from any route, and changes nothing.
func TestRegistryRoutesNeedPermissions(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("eve", "secret")
		n.expect(who{certificate: true}, "POST /schema-registry/subjects/orders-value/versions", intSchema, 200, `"id":1`)
		open := map[string]string{
			"": "{}", "/contexts": `["."]`, "/schemas/types": "AVRO", "/config": "BACKWARD", "/mode": "READWRITE", "/subjects": "[]", "/schemas": "[]",
		}
		names := strings.NewReplacer("{subject+}", "orders-value", "{version+}", "1", "{id+}", "1", "{guid+}", intGUID)
		for _, route := range registry.Routes() {
			line := route.Method + " /schema-registry" + names.Replace(route.Path)
			n.expect(who{}, line, intSchema, 401, `{"error_code":40101,`)
			if want, ok := open[route.Path]; ok && route.Method == http.MethodGet {
				n.expect(who{user: "eve", password: "secret"}, line+"/", "", 200, want)
			} else {
				n.expect(who{user: "eve", password: "secret"}, line, intSchema, 403, `{"error_code":40301,`)
			}
		}
		n.expect(who{}, "GET /schema-registry/associations/resources/-/orders", "", 404, `{"error_code":404,`)
		n.expect(who{}, "PATCH /schema-registry/config", "", 405, `{"error_code":405,`)
	}, withRegistry)
}

func TestRegistryPermissionsFollowTopics(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("ann", "secret")
		admin, ann := who{certificate: true}, who{user: "ann", password: "secret"}
		const subject = " /schema-registry/subjects/orders-value"
		n.expect(admin, "POST /schema-registry/subjects/secret-value/versions", intSchema, 200, "")
		for _, test := range []struct {
			line, body string
			needs      *kadm.ACLBuilder
		}{
			{"POST" + subject + "/versions", intSchema, acl("ann", "orders", kadm.OpWrite)},
			{"GET" + subject + "/versions/1", "", acl("ann", "orders", kadm.OpRead)},
			{"GET /schema-registry/schemas/ids/1", "", acl("ann", "orders", kadm.OpWrite)},
			{"GET /schema-registry/subjects/secret-value/versions", "", acl("ann", "_schemas", kadm.OpRead)},
			{"PUT /schema-registry/config/orders-value", `{"compatibility":"NONE"}`, acl("ann", "orders", kadm.OpAlterConfigs)},
			{"PUT /schema-registry/config", `{"compatibility":"NONE"}`, acl("ann", "", kadm.OpAlter)},
			{"DELETE" + subject, "", acl("ann", "orders", kadm.OpDelete)},
		} {
			n.expect(ann, test.line, test.body, 403, "")
			n.allow(test.needs)
			n.expect(ann, test.line, test.body, 200, "")
			n.revoke(test.needs)
		}
		n.allow(acl("ann", "orders", kadm.OpAll))
		n.expect(ann, "GET /schema-registry/schemas/ids/1/subjects?deleted=true", "", 200, `["orders-value"]`)
		n.expect(ann, "POST"+subject+"/versions", `{"schema":"\"long\"","references":[{"name":"s","subject":"secret-value","version":1}]}`, 403, "")
		n.expect(ann, "PUT /schema-registry/mode/orders-value", `{"mode":"IMPORT"}`, 403, "")
		n.expect(admin, "PUT /schema-registry/mode/orders-value", `{"mode":"IMPORT"}`, 200, "")
		n.expect(ann, "POST"+subject+"/versions", `{"schema":"\"long\"","id":2000000000}`, 403, "")
		n.expect(ann, "DELETE"+subject, "", 404, "")

		session := n.logIn(ann)
		n.expect(who{}, "GET /console/schema-registry/subjects/~orders-value/versions?deleted=true", "", 200, "[1]", session...)
		n.expect(who{}, "GET /console/schema-registry/subjects/~secret-value/versions", "", 403, "urn:stela:problem:not-authorized", session...)
		n.expect(who{}, "DELETE /console/schema-registry/subjects/~orders-value?permanent=true", "", 404, "", session...)

		time.Sleep(2 * time.Minute) // Denials are written in the background.
		for _, part := range []string{`\"subject\":\"orders-value\",\"version\":1`, `\"compatibility\":\"NONE\"`, "is already deleted", `\"secret\"`} {
			n.expect(admin, "GET /v1/topics/__audit_log/records?limit=200", "", 200, part)
		}
		n.expect(admin, "GET /metrics", "", 200, "stela_registry_schemas 1\n")
	}, withRegistry)
}

// Python and JavaScript send the same descriptor, and only Python's records have the indexes that spacers keep.
func TestRegistryKnowsSerializersByTheirHeaders(t *testing.T) {
	const file = `syntax = "proto3"; message E { map<string, string> labels = 1; message Paid {} }`
	parsed, err := evolution.Parse("PROTOBUF", []schemas.Source{{Text: file}})
	if err != nil {
		t.Fatal(err)
	}
	body := `{"schemaType":"PROTOBUF","schema":"` + parsed.Serialized() + `"}`
	withSecuredNode(t, func(n *securedNode) {
		const withSpacers, plain = `"id":1,`, `"id":2,`
		for i, test := range []struct {
			header []string
			want   string
		}{
			{nil, withSpacers},
			{[]string{"Confluent-Client-Version", "javascript/1.10.1"}, plain},
			{[]string{"User-Agent", "axios/1.7.3"}, plain},
			{[]string{"Confluent-Client-Version", "python/2.16.1", "User-Agent", "axios/1.7.3"}, withSpacers},
		} {
			n.expect(who{certificate: true}, fmt.Sprintf("POST /schema-registry/subjects/s%d/versions", i), body, 200, test.want, test.header...)
		}
	}, withRegistry)
}

// A permission that happens to cover _schemas must not reach the subjects of a topic that ACLs protect.
func TestRegistryKeepsProtectedTopicsClosed(t *testing.T) {
	deny := kadm.NewACLs().Deny("User:eve").DenyHosts().Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral).Topics("pay")
	for name, test := range map[string]struct {
		acls        []*kadm.ACLBuilder
		withoutACLs bool
	}{
		"wildcard and deny": {acls: []*kadm.ACLBuilder{acl("eve", "*", kadm.OpAll), deny}},
		"_schemas and deny": {acls: []*kadm.ACLBuilder{acl("eve", "_schemas", kadm.OpAll), deny}},
		"open without ACLs": {acls: []*kadm.ACLBuilder{acl("ann", "pay", kadm.OpAll)}, withoutACLs: true},
	} {
		t.Run(name, func(t *testing.T) {
			withSecuredNode(t, func(n *securedNode) {
				n.addUser("eve", "secret")
				for _, b := range test.acls {
					n.allow(b)
				}
				eve := who{user: "eve", password: "secret"}
				n.expect(who{certificate: true}, "POST /schema-registry/subjects/pay-value/versions", intSchema, 200, "")
				n.expect(eve, "GET /schema-registry/schemas/ids/1", "", 403, "no topic that you may read")
				n.expect(eve, "GET /schema-registry/subjects", "", 200, "[]")
				n.expect(eve, "POST /schema-registry/subjects/pay-value/versions", `{"schema":"\"long\""}`, 403, "")
				n.expect(eve, "PUT /schema-registry/mode/pay-value", `{"mode":"READONLY"}`, 403, "")
				n.expect(eve, "DELETE /schema-registry/subjects/pay-value", "", 403, "")
				n.expect(eve, "POST /schema-registry/subjects/other-value/versions", intSchema, 200, "")
			}, withRegistry, func(c *server.Config) {
				c.BrokerConfigs["allow.everyone.if.no.acl.found"] = fmt.Sprint(test.withoutACLs)
			})
		})
	}
}

func TestRegistryNamesTheTopicOfADeniedIDOnlyInTheAuditLog(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("eve", "secret")
		admin := who{certificate: true}
		n.expect(admin, "POST /schema-registry/subjects/payroll-value/versions", intSchema, 200, "")
		for _, path := range []string{"ids/1", "ids/1/subjects", "guids/" + intGUID} {
			status, _, text := n.request(who{user: "eve", password: "secret"}, "GET", "/schema-registry/schemas/"+path, "")
			if status != 403 || strings.Contains(text, "payroll") || strings.Contains(text, "_schemas") {
				n.t.Errorf("%s: %d %s", path, status, text)
			}
		}
		time.Sleep(2 * time.Minute) // Denials are written in the background.
		n.expect(admin, "GET /v1/topics/__audit_log/records?limit=200", "", 200, `\"resourceName\":\"payroll\",\"allowed\":false`)
	}, withRegistry)
}

func TestRegistryOwnsItsTopicWhileItIsOn(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		admin := who{certificate: true}
		const topic, foreign = " /v1/topics/_schemas", `{"key":"k","value":"v"}`
		n.expect(admin, "GET /schema-registry/subjects", "", 404, "schema.registry.enable=true")
		n.expect(admin, "POST /v1/topics", `{"name":"_schemas","partitions":1,"configs":{"compression.type":"zstd"}}`, 201, "")
		if err := n.turnRegistry(true); err == nil {
			n.t.Error("the registry accepts a topic whose records expire")
		}
		n.expect(admin, "PATCH"+topic, `{"configs":{"cleanup.policy":"compact"}}`, 200, "")
		n.expect(admin, "POST"+topic+"/records", foreign, 201, "", asLines...)
		if err := n.turnRegistry(true); err != nil {
			n.t.Fatal(err)
		}
		n.expect(admin, "POST /schema-registry/subjects/s/versions", intSchema, 200, `"id":1`)
		n.expect(admin, "POST"+topic+"/records", foreign, 422, "built-in schema registry", asLines...)
		n.expect(admin, "PATCH"+topic, `{"configs":{"cleanup.policy":"compact,delete"}}`, 422, "cleanup.policy=compact")
		n.expect(admin, "PATCH"+topic, `{"partitions":2}`, 422, "built-in schema registry")
		n.expect(admin, "DELETE"+topic, "", 422, "built-in schema registry")
		// A tool that prunes undeclared configs must not expose the topic to its pruning of undeclared topics.
		unset := []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "schema.registry.enable"}}
		if results, err := n.admin.AlterBrokerConfigs(n.t.Context(), unset); err != nil || results[0].Err == nil {
			n.t.Errorf("delete the config: %+v, %v", results, err)
		}
		if results, err := n.admin.AlterBrokerConfigsState(n.t.Context(), nil); err != nil || results[0].Err == nil {
			n.t.Errorf("replace all configs: %+v, %v", results, err)
		}
		var before kadm.Offsets
		before.AddOffset("_schemas", 0, 2, -1)
		if trimmed, err := n.admin.DeleteRecords(n.t.Context(), before); err != nil || trimmed.Error() == nil {
			n.t.Errorf("trim: %+v, %v", trimmed, err)
		}
		n.expect(admin, "POST /schema-registry/subjects/large/versions", `{"schema":"\"long\"","metadata":{"sensitive":["`+strings.Repeat("x", 2<<20)+`"]}}`, 422, "42209")
		if err := n.turnRegistry(false); err != nil {
			n.t.Fatal(err)
		}
		if results, err := n.admin.AlterBrokerConfigs(n.t.Context(), unset); err != nil || results[0].Err != nil {
			n.t.Errorf("delete the config while it is false: %+v, %v", results, err)
		}
		n.expect(admin, "DELETE"+topic, "", 204, "")
		if err := n.turnRegistry(true); err != nil {
			n.t.Fatal(err)
		}
		n.expect(admin, "GET /schema-registry/schemas/ids/1", "", 404, "40403")
		n.expect(admin, "POST /v1/topics", `{"name":"_schemas","partitions":3}`, 422, "one partition")
	}, withFormats)
}

func TestReadsDecodeWithTheBuiltInRegistry(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("eve", "secret")
		n.allow(acl("eve", "copy", kadm.OpRead))
		admin := who{certificate: true}
		n.expect(admin, "POST /schema-registry/subjects/t-value/versions", intSchema, 200, "")
		encode := func(digits string) string {
			b, _ := hex.DecodeString(digits)
			return base64.StdEncoding.EncodeToString(b)
		}
		inHeader := func(header, value string) string {
			return fmt.Sprintf(`{"valueBase64":%q,"headers":[{"name":"__value_schema_id","valueBase64":%q}]}`, encode(value), encode(header))
		}
		lines := []string{
			fmt.Sprintf(`{"valueBase64":%q}`, encode("000000000102")), inHeader("01"+intGUID, "04"), inHeader("0000000001", "06"),
			inHeader("01"+strings.Repeat("11", 16), "08"),
		}
		for _, topic := range []string{"t", "copy"} {
			n.expect(admin, "POST /v1/topics", fmt.Sprintf(`{"name":%q}`, topic), 201, "")
			n.expect(admin, "POST /v1/topics/"+topic+"/records", strings.Join(lines, "\n"), 201, "", asLines...)
		}
		for value := range 3 {
			n.expect(admin, "GET /v1/topics/t/records", "", 200, fmt.Sprintf(`{"schemaId":1,"format":"AVRO","text":"%d"}`, value+1))
		}
		n.expect(admin, "GET /v1/topics/t/records", "", 200, "schema 11111111-1111-1111-1111-111111111111: ")
		if _, _, text := n.request(who{user: "eve", password: "secret"}, "GET", "/v1/topics/copy/records", ""); strings.Count(text, "no topic that you may read") != 3 {
			n.t.Errorf("a user who may not read the schema's topic: %s", text)
		}
	}, withRegistry)
}

func TestRegistryOnThreeNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.NewVirtual(t, 3, withRegistry)
		c.Pipes.SetLatency(time.Millisecond)
		web := &http.Transport{DialContext: c.ClientConfig().Dial}
		defer web.CloseIdleConnections()
		var clients sync.WaitGroup
		for client := range 9 {
			clients.Go(func() {
				for i := range 10 {
					body := fmt.Sprintf(`{"schema":%q}`, fmt.Sprintf(`{"type":"fixed","name":"F","size":%d}`, 1+10*client+i))
					url := fmt.Sprintf("http://%s/schema-registry/subjects/s%d-%d/versions", c.HTTP(1+client%3), client, i)
					request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
					response, err := web.RoundTrip(request)
					if err != nil {
						t.Error(err)
						return
					}
					if response.Body.Close(); response.StatusCode != http.StatusOK {
						t.Errorf("%s: %s", url, response.Status)
					}
				}
			})
		}
		clients.Wait()
		expect := func(situation, path string, want int) {
			t.Helper()
			if status, text := c.GetFrom(1, "/schema-registry"+path); status != want {
				t.Errorf("%s: %s: %d %s, want %d", situation, path, status, text, want)
			}
		}
		for _, situation := range []struct {
			name  string
			begin func()
			miss  int
		}{
			{"with a leader", func() {}, 404},
			{"just cut off", func() { c.Isolate(1) }, 503},
			{"alone", func() { c.Stop(2); c.Stop(3); time.Sleep(time.Minute) }, 503},
			{"restarted alone", func() { c.Stop(1); c.Start(1); time.Sleep(time.Second) }, 503},
		} {
			situation.begin()
			expect(situation.name, "/schemas/ids/90", 200)
			expect(situation.name, "/schemas/ids/91", situation.miss)
			expect(situation.name, "/subjects/other/versions/1", situation.miss)
		}
	})
}

// Otherwise any login could use up the memory for bodies.
func TestRegistryChecksPermissionsBeforeTheBody(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("eve", "secret")
		config := n.tls.Clone()
		config.ServerName, config.GetClientCertificate = "n1", nil
		names := strings.NewReplacer("{subject+}", "orders-value", "{version+}", "1")
		for _, route := range registry.Routes() {
			if route.Method != http.MethodPost && route.Method != http.MethodPut {
				continue
			}
			plain, err := n.dial(n.t.Context(), "tcp", "n1:9644")
			if err != nil {
				n.t.Fatal(err)
			}
			conn := tls.Client(plain, config)
			line := route.Method + " /schema-registry" + names.Replace(route.Path)
			fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: n1:9644\r\nAuthorization: Basic %s\r\nContent-Length: 1000000\r\n\r\n%s",
				line, base64.StdEncoding.EncodeToString([]byte("eve:secret")), strings.Repeat(" ", 20_000))
			if status, err := bufio.NewReader(conn).ReadString('\n'); !strings.HasPrefix(status, "HTTP/1.1 403") {
				n.t.Errorf("%s: %q, %v", line, status, err)
			}
			conn.Close()
		}
	}, withRegistry)
}

// Confluent's registry has no path, so users forget Stela's.
func TestRegistryNamesItsPath(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		for _, line := range []string{"POST /subjects/s/versions", "GET /schemas/ids/1", "GET /config", "GET /mode/s", "POST /compatibility/subjects/s/versions"} {
			n.expect(who{}, line, "", 404, `{"error_code":404,"message":"add /schema-registry to the registry's URL"}`)
		}
		n.expect(who{}, "GET /models", "", 404, "/openapi.yaml")
	}, withRegistry)
}

func TestFillingTheRegistrysTopicIsAnImport(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		eve := who{user: "eve", password: "secret"}
		n.addUser("eve", "secret")
		n.allow(acl("eve", "*", kadm.OpAll))
		n.expect(eve, "POST /v1/topics", `{"name":"_schemas","configs":{"copy.source":"old"}}`, 201, "")
		kafka := n.kafkaAs(eve)
		defer kafka.Close()
		fill := func() error {
			writer := placed.NewWriter(kafka)
			found, err := writer.Partitions(n.t.Context(), "_schemas")
			if err != nil {
				return err
			}
			found["_schemas"][0].Add(&placed.Record{Timestamp: 1, Key: []byte("k"), Value: []byte("v")})
			return writer.Flush(n.t.Context(), found["_schemas"]...)
		}
		if err := fill(); !errors.Is(err, kerr.TopicAuthorizationFailed) || !strings.Contains(err.Error(), "Alter on the cluster") {
			n.t.Errorf("without Alter on the cluster: %v", err)
		}
		n.allow(acl("eve", "", kadm.OpAlter))
		if err := fill(); err != nil {
			n.t.Errorf("with it: %v", err)
		}
	}, withRegistry)
}
