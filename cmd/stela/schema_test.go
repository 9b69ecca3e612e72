package main

import (
	"encoding/hex"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	orderSchema    = `{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}`
	widenedSchema  = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}`
	breakingSchema = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"total","type":"int"}]}`
)

func TestSchemaCommands(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	s := shellAt(t, c.Cluster)
	order, breaking := s.write("order.avsc", "\ufeff"+orderSchema), s.write("breaking.AVSC", breakingSchema)
	s.expect(1, "", "schema list", "stela cluster config set schema.registry.enable=true")
	s.expect(0, "", "cluster config set schema.registry.enable=true")
	s.expect(0, "", "schema list -o json", "[]")

	s.expect(0, "", "schema check orders-value "+order, "compatible", "has no versions")
	s.expect(0, "", "schema register orders-value "+order, "orders-value 1 1 AVRO")
	s.expect(0, "", "schema register orders-value "+s.write("avro.json", orderSchema), "orders-value 1 1 AVRO")
	s.expect(0, widenedSchema, "schema register orders-value - --type avro -o json", `"version": 2`, `"id": 2`)
	s.expect(0, "", "schema register orders-value "+order, "orders-value 1 1 AVRO", "version 2 is still the latest")
	s.expect(1, "", "schema register any-value "+s.write("request.json", `{"schema":"\"int\""}`), "jq -r .schema")
	s.expect(2, "", "schema register orders-value -", "add --type")
	s.expect(2, "", "schema register orders-value - --type xml", "use avro")
	s.expect(1, "", "schema register orders-value missing.avsc", "no such file")
	s.expect(1, "{", "schema register orders-value - --type avro", "invalid")
	s.expect(1, "", "schema register orders-value "+breaking, "total")
	s.expect(1, "", "schema check orders-value "+breaking, "total", "incompatible")
	s.expect(1, "", "schema check orders-value "+order+" -o json", `"compatible": false`)
	s.expect(0, "", "schema check orders-value "+order+" --version 1", "compatible")

	s.expect(0, "", "schema compatibility orders-value", "BACKWARD global")
	s.expect(0, "", "schema compatibility orders-value --set none", "NONE subject")
	s.expect(0, "", "schema register orders-value "+breaking, "orders-value 3 3")
	s.expect(0, "", "schema compatibility --global --set full-transitive", "FULL_TRANSITIVE global")
	s.expect(0, "", "schema compatibility orders-value --reset", "FULL_TRANSITIVE global")
	s.expect(0, "", "schema compatibility orders-value --reset", "FULL_TRANSITIVE global")
	s.expect(0, "", "schema compatibility --global --reset", "BACKWARD global")
	s.expect(2, "", "schema compatibility --set NONE", "--global")
	s.expect(2, "", "schema compatibility full", "--set full")
	s.expect(0, "", "schema compatibility order-value --set FULL", "FULL subject", "order-value has no versions")
	s.expect(2, "", "schema compatibility orders-value --set sideways", "BACKWARD_TRANSITIVE")

	sale := s.write("sale.proto", `syntax = "proto3"; import "shop/customer.proto"; message Sale { Customer buyer = 1; }`)
	s.expect(1, "", "schema register sales-value "+sale+" -r shop/customer.proto", "--reference shop/customer.proto", "stela schema list")
	s.expect(0, "", "schema register shop/customer.proto "+s.write("customer.proto", `syntax = "proto3"; message Customer {}`))
	s.expect(0, "", "schema register sales-value "+sale+" -r shop/customer.proto", "sales-value 1 5 PROTOBUF")
	s.expect(0, "", "schema register a\u202eb "+s.write("any.json", `{"type":"object"}`), `a\u202eb 1 6 JSON`)

	s.expect(0, "", "schema list", `a\u202eb 1 6 JSON orders-value 3 3 AVRO sales-value 1 5 PROTOBUF shop/customer.proto`)
	s.expect(0, "", "schema list sa", "TYPE sales-value 1 5 PROTOBUF")
	s.expect(0, "", "schema show sales-value", "reference shop/customer.proto=shop/customer.proto@1", "message Sale")
	s.expect(0, "", "schema show orders-value --version 2", "version 2 all versions 1,2,3", `"type": "long"`)
	s.expect(0, "", "schema show --id 2 -o yaml", "id: 2", "subject: orders-value")
	if out := s.expect(0, "", "schema show --id 1 --raw"); out != orderSchema {
		t.Errorf("the stored schema is %q", out)
	}
	s.expect(1, "", "schema show orders-value --version 9", "stela schema show")
	s.expect(2, "", "schema show orders-value --id 1", "either")

	s.expect(2, "", "schema delete orders-value --version latest", "use a number")
	s.expect(0, "", "schema delete orders-value --version 3", "orders-value 3 deleted")
	s.expect(0, "", "schema show orders-value --deleted", "version 3 status deleted all versions 1,2,3")
	s.expect(1, "", "schema delete orders-value --version 3", "add --permanent")
	s.expect(0, "", "schema delete orders-value --version 3 --permanent", "orders-value 3 deleted permanently")
	s.expect(1, "", "schema delete shop/customer.proto orders-value", "delete shop/customer.proto", "orders-value 1,2 deleted")
	s.expect(0, "", "schema list --deleted", "orders-value 2 2 AVRO deleted", "sales-value 1 5 PROTOBUF active")
	s.expect(0, "", "schema show --id 1", "Order")
	s.expect(0, "", "schema delete orders-value sales-value --permanent -o json", `"permanent": true`)
	s.expect(1, "", "schema show --id 1")
}

func TestConsumeUsesTheBuiltInRegistry(t *testing.T) {
	t.Parallel()
	c, other := newTestCluster(t, 1), newTestCluster(t, 1)
	c.StartAll()
	other.StartAll()
	c.createTopic("orders", 1, nil)
	s, cl := shellAt(t, c.Cluster), c.client()
	produce := func(r *kgo.Record) {
		r.Topic = "orders"
		if err := cl.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	const consume, stored = "consume orders --from-beginning --exit -f %v", "\x00\x00\x00\x00\x01\x0e"
	expect := func(flags, want string) {
		t.Helper()
		if out := s.expect(0, "", consume+flags); out != want {
			t.Errorf("consume%s: got %q, want %q", flags, out, want)
		}
	}
	produce(&kgo.Record{Value: []byte(stored)})
	expect("", stored)

	s.expect(0, "", "cluster config set schema.registry.enable=true")
	var registered struct{ GUID string }
	if err := json.Unmarshal([]byte(s.expect(0, orderSchema, "schema register orders-value - --type avro -o json")), &registered); err != nil {
		t.Fatal(err)
	}
	guid, err := hex.DecodeString(strings.ReplaceAll(registered.GUID, "-", ""))
	if err != nil {
		t.Fatal(err)
	}
	for _, header := range [][]byte{append([]byte{1}, guid...), []byte(stored[:5])} {
		produce(&kgo.Record{Value: []byte{0x10}, Headers: []kgo.RecordHeader{{Key: "__value_schema_id", Value: header}}})
	}
	expect("", `{"id":7}{"id":8}{"id":8}`)
	expect(" --raw", stored+"\x10\x10")

	// The same id names another schema there.
	shellAt(t, other.Cluster).expect(0, "", "cluster config set schema.registry.enable=true")
	shellAt(t, other.Cluster).expect(0, `"long"`, "schema register orders-value - --type avro")
	if out := s.expect(0, "", consume+" --http "+other.HTTP(1), stored, "--http"); strings.Count(out, "warning") != 1 {
		t.Errorf("with the registry of another cluster: %q", out)
	}
}

func TestSchemaCompareListsWhatAMoveWouldLose(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	s := shellAt(t, c.Cluster)
	s.expect(0, "", "cluster config set schema.registry.enable=true")
	s.expect(0, "", "schema register orders-value "+s.write("order.avsc", orderSchema))
	s.expect(0, "", "schema compatibility sales-value --set FULL")
	compareWith := func(more map[string]string) string {
		responses := map[string]string{
			"/subjects": `["orders-value"]`, "/config": `{"compatibilityLevel":"BACKWARD","validateFields":false}`, "/mode": `{"mode":"READWRITE"}`,
			"/subjects/orders-value/versions": "[1]", "/subjects/orders-value/versions/1": `{"id":1}`, "/config/sales-value": `{"compatibilityLevel":"FULL"}`,
		}
		maps.Copy(responses, more)
		old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if responses[r.URL.Path] == "" {
				w.WriteHeader(http.StatusNotFound)
			}
			w.Write([]byte(responses[r.URL.Path]))
		}))
		t.Cleanup(old.Close)
		return "schema compare --schema-registry " + old.URL
	}
	s.expect(0, "", compareWith(nil), "has all settings and versions")
	s.expect(1, "", compareWith(map[string]string{
		"/config": `{"compatibilityLevel":"FULL_TRANSITIVE","validateFields":true}`, "/config/sales-value": `{"alias":"orders-value"}`,
		"/mode/orders-value": `{"mode":"READONLY"}`, "/subjects/orders-value/versions": "[1,2]", "/subjects/orders-value/versions/2": `{"id":9}`,
	}), "(global) compatibilityLevel FULL_TRANSITIVE BACKWARD", "(global) validateFields true -", "sales-value alias orders-value -",
		"orders-value mode READONLY -", "orders-value version 2 id 9 -")
	s.expect(2, "", compareWith(map[string]string{"/subjects": ""}), "check the path")
	s.expect(2, "", "schema compare", "--schema-registry")
}
