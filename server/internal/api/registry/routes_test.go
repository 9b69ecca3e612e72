package registry

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
)

func TestWithFranzGo(t *testing.T) {
	ctx := t.Context()
	client, err := sr.NewClient(sr.URLs("http://registry"), sr.HTTPClient(newNode(t, &memoryLog{}).client))
	if err != nil {
		t.Fatal(err)
	}
	first, err := client.CreateSchema(ctx, "a/b", sr.Schema{Schema: avro("x")})
	if err != nil || first.ID != 1 || first.Version != 1 || first.Subject != "a/b" {
		t.Fatalf("create: %+v, %v", first, err)
	}
	holder := sr.Schema{Schema: `{"type":"array","items":"R"}`, References: []sr.SchemaReference{{Name: "R", Subject: "a/b", Version: 1}}}
	if _, err := client.CreateSchema(ctx, "holder", holder); err != nil {
		t.Fatal(err)
	}
	if found, err := client.LookupSchema(ctx, "holder", holder); err != nil || found.ID != 2 {
		t.Errorf("look up: %+v, %v", found, err)
	}
	if users, err := client.SchemaReferences(ctx, "a/b", 1); err != nil || len(users) != 1 || users[0].Subject != "holder" {
		t.Errorf("references: %+v, %v", users, err)
	}
	if text, err := client.SchemaTextByID(ctx, 1); err != nil || text != avro("x") {
		t.Errorf("text: %s, %v", text, err)
	}
	verdict, err := client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), "a/b", -1, sr.Schema{Schema: avro("x", "added")})
	if err != nil || verdict.Is || !strings.Contains(strings.Join(verdict.Messages, ""), "added") {
		t.Errorf("check: %+v, %v", verdict, err)
	}
	_, err = client.CreateSchema(ctx, "a/b", sr.Schema{Schema: avro("x", "added")})
	if response, ok := errors.AsType[*sr.ResponseError](err); !ok || response.ErrorCode != sr.ErrIncompatibleSchema.Code {
		t.Errorf("an incompatible schema: %v", err)
	}
	if set := client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, "a/b"); set[0].Err != nil || set[0].Level != sr.CompatFull {
		t.Errorf("set the level: %+v", set)
	}
	if got := client.Compatibility(ctx, "a/b", ""); got[0].Level != sr.CompatFull || got[1].Level != sr.CompatBackward {
		t.Errorf("levels: %+v", got)
	}
	if set := client.SetMode(ctx, sr.ModeImport, "old"); set[0].Err != nil {
		t.Fatal(set[0].Err)
	}
	if old, err := client.CreateSchemaWithIDAndVersion(ctx, "old", sr.Schema{Schema: `"int"`}, 70, 7); err != nil || old.ID != 70 || old.Version != 7 {
		t.Errorf("import: %+v, %v", old, err)
	}
	if all, err := client.AllSchemas(ctx); err != nil || len(all) != 3 {
		t.Errorf("all: %+v, %v", all, err)
	}
	for _, how := range []sr.DeleteHow{sr.SoftDelete, sr.HardDelete} {
		if versions, err := client.DeleteSubject(ctx, "holder", how); err != nil || !slices.Equal(versions, []int{1}) {
			t.Errorf("delete: %v, %v", versions, err)
		}
	}
	_, err = client.SchemaByID(ctx, 2)
	if response, ok := errors.AsType[*sr.ResponseError](err); !ok || response.ErrorCode != codeNoSchema {
		t.Errorf("a deleted schema: %v", err)
	}
}

func TestEqualSchemasShareAnID(t *testing.T) {
	respelled := `{"name": "R", "fields": [{"type": "int", "name": "x"}], "type": "record"}`
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/a/versions", with(avro("x"), `"metadata":null`, `"schemaType":"AVRO"`), `{"id":1,`},
		step{"POST /subjects/a/versions?normalize=True", with(respelled), `"version":1`},
		step{"POST /subjects/a/versions", with(strings.Replace(avro("x"), `"int"`, `{"type":"int"}`, 1)), `"version":1`},
		step{"POST /subjects/b/versions", with(respelled), `{"id":1,`},
		step{"GET /subjects/b/versions/1/schema", "", avro("x")},
		step{"POST /subjects/c/versions", with(avro("x", "y")), `{"id":2,`},
		step{"POST /subjects/d/versions", with(avro("y", "x")), `{"id":3,`},
		step{"POST /subjects/a", with(respelled), `{"subject":"a","version":1,"id":1,`},
		step{"POST /subjects/a", with(avro("z")), code(codeNoSchema)},
		step{"POST /subjects/a", with(avro("a-dash")), code(codeInvalidSchema)},
		step{"POST /subjects/a", with(`{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":"x"}]}`), code(codeInvalidSchema)},
		step{"POST /subjects/z", with(avro("x")), code(codeNoSubject)},
		step{"GET /schemas/ids/1/versions", "", `[{"subject":"a","version":1},{"subject":"b","version":1}]`},
		step{"GET /subjects?offset=1&limit=2", "", `["b","c"]`},
		step{"GET /subjects?subjectPrefix=:*:d&limit=-1", "", `["d"]`},
		step{"GET /subjects?offset=9", "", `[]`},
		step{"GET /schemas?subjectPrefix=d&omitText=true", "", `"schema":""`},
	)
}

// The tests of confluent-kafka-python look for these words.
func TestMessagesBeginLikeConfluents(t *testing.T) {
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/a/versions", with(avro("x")), `{"id":1,`},
		step{"POST /subjects/a/versions", with(avro("x", "y")), "Schema being registered is incompatible with an earlier schema"},
		step{"POST /subjects/a", with("{"), "Invalid schema"},
		step{"GET /schemas/ids/9", "", "Schema 9 not found"},
		step{"GET /subjects/b/versions", "", `"Subject 'b' not found."`},
		step{"GET /subjects/a/versions/9", "", "Version 9 "},
		step{"GET /subjects/a/versions/x", "", `The specified version \"x\" is not a valid version id`},
		step{"PUT /config", `{"compatibility":"x"}`, "Invalid compatibility level"},
	)
}

func TestLevels(t *testing.T) {
	// Each history has a third schema that only a comparison with the first one rejects.
	backward, forward := []string{avro("x"), avro("x", "y?"), avro("x", "y")}, []string{avro("x", "y"), avro("x", "y?"), avro("x")}
	for level, want := range map[string]string{
		"NONE": "yyyy", "BACKWARD": "nyyy", "BACKWARD_TRANSITIVE": "nyny", "FORWARD": "ynyy", "FORWARD_TRANSITIVE": "ynyn",
		"FULL": "nnyy", "FULL_TRANSITIVE": "nnnn",
	} {
		n, got := newNode(t, &memoryLog{}), ""
		n.run(step{"PUT /config", fmt.Sprintf(`{"compatibility":%q}`, level), level})
		for i, texts := range [][]string{{avro("x"), avro("x", "y")}, {avro("x", "y"), avro("x")}, backward, forward} {
			subject, newest := fmt.Sprint("s", i), texts[len(texts)-1]
			for _, text := range texts[:len(texts)-1] {
				n.run(step{"POST /subjects/" + subject + "/versions", with(text), ""})
			}
			verdict := n.call("POST /compatibility/subjects/"+subject+"/versions", with(newest))
			_, err := n.register(subject, newest)
			if verdict != fmt.Sprintf(`{"is_compatible":%t}`, err == nil) || err != nil && !strings.Contains(err.Error(), ": y: ") {
				t.Errorf("%s, history %d: %s, and the registration: %v", level, i, verdict, err)
			}
			got += map[bool]string{true: "y", false: "n"}[err == nil]
		}
		if got != want {
			t.Errorf("%s accepts %s, want %s", level, got, want)
		}
	}
}

func TestDeletions(t *testing.T) {
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions", with(avro("x")), ""},
		step{"POST /subjects/s/versions", with(avro("x", "y?")), ""},
		step{"PUT /config/s", `{"compatibility":"FULL"}`, ""},
		step{"DELETE /subjects/s/versions/2?permanent=true", "", code(codeVersionNotDeleted)},
		step{"DELETE /subjects/s/versions/latest", "", "2"},
		step{"DELETE /subjects/s/versions/2", "", code(codeVersionDeleted)},
		step{"GET /subjects/s/versions/2", "", code(codeNoVersion)},
		step{"GET /subjects/s/versions/2?deleted=True", "", `"deleted":true`},
		step{"GET /subjects/s/versions/-1", "", `"version":1`},
		step{"GET /subjects/s/versions?deletedOnly=true", "", "[2]"},
		step{"GET /subjects?deletedOnly=true", "", "[]"},
		step{"GET /schemas/ids/2", "", `"id":2`},
		step{"DELETE /subjects/s?permanent=true", "", code(codeSubjectNotDeleted)},
		step{"DELETE /subjects/s", "", "[1]"},
		step{"DELETE /subjects/s", "", code(codeSubjectDeleted)},
		step{"GET /config/s", "", code(codeNoConfig)},
		step{"GET /subjects", "", "[]"},
		step{"GET /subjects?deleted=true", "", `["s"]`},
		step{"GET /subjects/s/versions", "", code(codeNoSubject)},
		step{"POST /subjects/s/versions", with(avro("x")), `{"id":1,`},
		step{"GET /subjects/s/versions", "", "[3]"},
		step{"DELETE /subjects/s", "", "[3]"},
		step{"DELETE /subjects/s?permanent=true", "", "[1,2,3]"},
		step{"GET /schemas/ids/1", "", code(codeNoSchema)},
		step{"DELETE /subjects/s", "", code(codeNoSubject)},
		step{"POST /subjects/s/versions", with(avro("x")), `{"id":3,`},
		step{"GET /subjects/s/versions", "", "[1]"},
	)
}

func TestReferences(t *testing.T) {
	refer := func(subject string, version int) string {
		return with(`{"type":"array","items":"R"}`, fmt.Sprintf(`"references":[{"name":"R","subject":%q,"version":%d}]`, subject, version))
	}
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/list/versions", refer("item", 1), "register it first"},
		step{"POST /subjects/item/versions", with(avro("x")), ""},
		step{"POST /subjects/list/versions", refer("item", -1), `{"id":2,`},
		step{"GET /schemas/ids/2", "", `"references":[{"name":"R","subject":"item","version":1}]`},
		step{"GET /subjects/item/versions/1/referencedby", "", "[2]"},
		step{"DELETE /subjects/item", "", code(codeReferenced)},
		step{"DELETE /subjects/item/versions/1", "", code(codeReferenced)},
		step{"DELETE /subjects/list", "", ""},
		step{"DELETE /subjects/item", "", ""},
		step{"POST /subjects/other/versions", refer("item", 1), code(codeInvalidSchema)},
		// Id 2 is still readable, and must not come to mean a list of something else.
		step{"DELETE /subjects/item?permanent=true", "", code(codeReferenced)},
		step{"DELETE /subjects/list?permanent=true", "", ""},
		step{"DELETE /subjects/item?permanent=true", "", ""},
	)
}

func TestModesAndImports(t *testing.T) {
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions", with(avro("x")), ""},
		step{"POST /subjects/t/versions", with(`"int"`, `"id":9`), code(codeForbidden)},
		step{"GET /mode/s", "", code(codeNoMode)},
		step{"PUT /mode", `{"mode":"READONLY"}`, ""},
		step{"GET /mode/s?defaultToGlobal=true", "", "READONLY"},
		step{"POST /subjects/s/versions", with(avro("x")), `{"id":1,`},
		step{"POST /subjects/s/versions", with(avro("x", "y?")), code(codeForbidden)},
		step{"DELETE /subjects/s", "", code(codeForbidden)},
		step{"PUT /config", `{"compatibility":"NONE"}`, code(codeForbidden)},
		step{"PUT /mode", `{"mode":"IMPORT"}`, "force=true"},
		step{"PUT /mode?force=true", `{"mode":"IMPORT"}`, ""},
		step{"POST /subjects/s/versions", with(`"int"`), code(codeForbidden)},
		step{"POST /subjects/s/versions", with(`"int"`, `"id":1`, `"version":5`), code(codeOtherID)},
		step{"POST /subjects/s/versions", with(`"int"`, `"id":9`, `"version":1`), "already has id 1"},
		step{"POST /subjects/s/versions", with(`"int"`, `"id":9`, `"version":5`), `"version":5`},
		step{"POST /subjects/s/versions", with(`"int"`, `"id":9`, `"version":5`), `"version":5`},
		step{"POST /subjects/s/versions", with(`"long"`, `"id":4`, `"version":3`), `{"id":4,`},
		step{"GET /subjects/s/versions", "", "[1,3,5]"},
		step{"DELETE /subjects/s/versions/5", "", ""},
		step{"DELETE /subjects/s/versions/5?permanent=true", "", ""},
		step{"POST /subjects/t/versions", with(`"string"`, `"id":9`), code(codeOtherID)},
		step{"POST /subjects/t/versions", with(`"int"`, `"id":9`), `{"id":9,`},
		step{"DELETE /mode", "", "IMPORT"},
		step{"POST /subjects/u/versions", with(`"string"`), `{"id":1000010,`},
	)
}

// A withdrawn version must not become the latest, which producers with use.latest.version would take.
func TestImportKeepsAVersionDeleted(t *testing.T) {
	deleted := with(avro("x", "y?"), `"id":8`, `"version":2`, `"deleted":true`)
	newNode(t, &memoryLog{}).run(
		step{"PUT /mode", `{"mode":"IMPORT"}`, ""},
		step{"POST /subjects/s/versions", with(avro("x"), `"id":7`, `"version":1`, `"deleted":false`), `{"id":7,`},
		step{"POST /subjects/s/versions", deleted, `{"id":8,`},
		// A second pass of an import finds that the old registry has deleted a version since the first.
		step{"POST /subjects/s/versions", with(`"int"`, `"id":9`, `"version":3`), `{"id":9,`},
		step{"POST /subjects/s/versions", with(`"int"`, `"id":9`, `"version":3`, `"deleted":true`), `{"id":9,`},
		step{"POST /subjects/s/versions", deleted, `"version":2`},
		step{"GET /subjects/s/versions/latest", "", `"version":1`},
		step{"GET /subjects/s/versions?deletedOnly=true", "", "[2,3]"},
		step{"GET /schemas/ids/8/schema", "", avro("x", "y?")},
	)
}

func TestMetadataAndRulesPassToLaterVersions(t *testing.T) {
	const rules = `"ruleSet":{"domainRules":[{"name":"hide","kind":"TRANSFORM","type":"ENCRYPT","disabled":false}]}`
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions", with(avro("x")), `{"id":1,`},
		step{"POST /subjects/s/versions", with(avro("x"), `"metadata":{"properties":{"major":"1"}}`, rules), `{"id":2,`},
		step{"POST /subjects/s/versions", with(avro("x")), `{"id":2,`},
		step{"POST /subjects/s/versions", with(avro("x", "y?"), `"metadata":{"properties":{"major":"2"}}`), `{"id":3,`},
		step{"GET /schemas/ids/3", "", rules},
		step{"GET /subjects/s/metadata?key=major&value=1", "", `"version":2`},
		step{"GET /subjects/s/metadata?key=major&value=3", "", code(codeNoSchema)},
	)
}

func TestWrongRequests(t *testing.T) {
	log := &memoryLog{}
	newNode(t, log).run(
		step{"POST /subjects/s/versions", "{", code(400)},
		step{"POST /subjects/s/versions", "null", code(codeInvalidSchema)},
		step{"POST /subjects/s/versions", with(`{"type":"nothing"}`), code(codeInvalidSchema)},
		step{"POST /subjects/s/versions", with(`"int"`, `"schemaType":"XML"`), code(codeInvalidSchema)},
		step{"POST /subjects/s/versions", with(`"int"`, `"version":2`), code(codeInvalidVersion)},
		step{"POST /subjects/s/versions", with(`"int"` + strings.Repeat(" ", maxSourceBytes)), code(codeTooLarge)},
		step{"POST /subjects/a%00b/versions", with(`"int"`), code(codeInvalidSubject)},
		step{"POST /subjects/:.staging:s/versions", with(`"int"`), "context"},
		step{"POST /compatibility/subjects/s/versions/latest?verbose=true", with(`"int"`), `{"is_compatible":true,"messages":[]}`},
		step{"POST /compatibility/subjects/s/versions/1", with(`"int"`), code(codeNoSubject)},
		step{"GET /subjects/s/versions/0", "", code(codeInvalidVersion)},
		step{"GET /schemas/ids/x", "", code(codeNoSchema)},
		step{"GET /schemas/guids/x", "", code(codeNoSchema)},
		step{"GET /subjects?limit=x", "", code(400)},
		step{"PUT /config", `{"compatibility":"SIDEWAYS"}`, code(codeInvalidLevel)},
		step{"PUT /config", `{}`, code(codeInvalidLevel)},
		step{"PUT /config/s", `{"compatibility":"FULL","alias":"t"}`, "alias"},
		step{"PUT /config", `{"defaultRuleSet":{"domainRules":[]}}`, "defaultRuleSet"},
		step{"PUT /mode", `{"mode":"WRITEONLY"}`, code(codeInvalidMode)},
	)
	if len(log.records) > 0 {
		t.Errorf("they have written %d records", len(log.records))
	}
}

func TestWithoutALeader(t *testing.T) {
	log := &memoryLog{}
	newNode(t, log).run(step{"POST /subjects/s/versions", with(`"int"`), ""})
	log.noLead = true
	newNode(t, log).run(
		step{"GET /schemas/ids/1", "", `"id":1`},
		step{"GET /schemas/ids/1/versions", "", `"subject":"s"`},
		step{"GET /subjects/s/versions/1", "", `"id":1`},
		step{"GET /schemas/ids/2", "", code(codeStorage)},
		step{"GET /schemas/ids/2/subjects", "", code(codeStorage)},
		step{"GET /subjects/s/versions/2", "", code(codeStorage)},
		step{"GET /subjects/s/versions/latest", "", code(codeStorage)},
		step{"GET /subjects", "", code(codeStorage)},
		step{"POST /subjects/t", with(`"int"`), code(codeStorage)},
	)
}
