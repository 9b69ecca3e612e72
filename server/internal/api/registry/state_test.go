package registry

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stela-db/stela/internal/history"
)

func TestRecordsAreConfluents(t *testing.T) {
	log := &memoryLog{}
	newNode(t, log).run(
		// The guid is the MD5 of the text.
		step{"POST /subjects/a<b/versions", with(`"int"`), `"guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32"`},
		step{"PUT /config", `{"compatibility":"FULL"}`, ""},
		step{"PUT /mode/t", `{"mode":"READONLY"}`, ""},
		step{"DELETE /subjects/a<b", "", ""},
	)
	var got strings.Builder
	for _, r := range log.records {
		fmt.Fprintf(&got, "%s %s\n", r.Key, r.Value)
	}
	want := `{"keytype":"NOOP","subject":"stela:history","magic":0} {"issuer":"00000000000000000000000000000000"}
{"keytype":"SCHEMA","subject":"a<b","version":1,"magic":1} {"subject":"a<b","version":1,"id":1,"schema":"\"int\"","deleted":false}
{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}
{"keytype":"MODE","subject":"t","magic":0} {"mode":"READONLY"}
{"keytype":"DELETE_SUBJECT","subject":"a<b","magic":0} {"subject":"a<b","version":1}
`
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}

func TestRecordsOfOtherRegistries(t *testing.T) {
	value := func(subject string, id int, text string, members ...string) string {
		return with(text, append(members, fmt.Sprintf(`"subject":%q,"version":1,"id":%d`, subject, id))...)
	}
	log := &memoryLog{closed: "it is being copied"}
	log.write(
		`{"keytype":"SCHEMA","subject":"panda","version":1,"magic":1,"seq":0,"node":1}`, value("panda", 1, `"int"`),
		`{"keytype":"SCHEMA","subject":"loser","version":1,"magic":1,"seq":0,"node":2}`, value("loser", 1, `"long"`),
		`{"subject":"kara","version":1,"magic":1,"keytype":"SCHEMA"}`, value("kara", 7, `"float"`, `"md5":"AAECAwQFBgcICQoLDA0ODw=="`),
		`{"subject":"kara","magic":0,"keytype":"CONFIG"}`, `{"compatibilityLevel":"NONE","alias":"panda"}`,
		`{"keytype":"SCHEMA","subject":":.staging:s","version":1,"magic":1}`, value(":.staging:s", 7, `"bytes"`),
		`{"keytype":"SCHEMA","subject":"odd","version":1,"magic":1}`, value("odd", 3, `{"type":"unheard-of"}`),
		`{"keytype":"NOOP","magic":0}`, "",
		`{"keytype":"SCHEMA","subject":"broken","version":1,"magic":1}`, "{",
		"no key of a registry", "x",
	)
	n := newNode(t, log)
	n.run(
		step{"GET /subjects", "", `["kara","odd","panda"]`},
		step{"GET /schemas/ids/1/schema", "", `"int"`},
		step{"GET /schemas/guids/00010203-0405-0607-0809-0a0b0c0d0e0f", "", `"id":7,`},
		step{"GET /schemas/ids/7/schema", "", `"float"`},
		step{"GET /config/kara", "", "NONE"},
		step{"GET /mode", "", "READONLY"},
		step{"POST /subjects/panda/versions", with(`"int"`), `{"id":1,`},
		step{"POST /subjects/new/versions", with(`"int"`), "it is being copied"},
		step{"PUT /mode", `{"mode":"READWRITE"}`, "it is being copied"},
	)
	if skipped := n.registry.state.Load().skipped; skipped != 4 {
		t.Errorf("%d records are skipped, want 4", skipped)
	}
	log.closed = ""
	n.run(
		step{"POST /subjects/odd/versions", with(`"int"`), "cannot be compared"},
		step{"DELETE /subjects/panda", "", ""}, step{"DELETE /subjects/panda?permanent=true", "", ""},
		step{"DELETE /subjects/kara/versions/1", "", ""}, step{"DELETE /config/kara", "", ""},
	)
	log.compact()
	newNode(t, log).run(
		step{"GET /subjects?deleted=true", "", `["kara","odd"]`},
		step{"GET /schemas/guids/00010203-0405-0607-0809-0a0b0c0d0e0f", "", `"id":7,`},
		step{"GET /config/kara", "", code(codeNoConfig)},
		step{"POST /subjects/new/versions", with(`"string"`), `{"id":1000008,`},
	)
}

func TestOneTextInTwoFormatsHasTwoGUIDs(t *testing.T) {
	log := &memoryLog{}
	n := newNode(t, log)
	n.run(
		step{"POST /subjects/a/versions", with(`{"type":"string"}`), `{"id":1,`},
		step{"POST /subjects/b/versions", with(`{"type":"string"}`, `"schemaType":"JSON"`), `{"id":2,`},
		step{"GET /subjects", "", ""},
	)
	for id := range int32(2) {
		newNode(t, log).run(step{"GET /schemas/guids/" + n.registry.state.Load().uses(id + 1)[0].guid.String() + "/ids", "", fmt.Sprintf(`[{"context":".","id":%d}]`, id+1)})
	}
}

// Nodes change a topic at random while it is compacted. Each must agree with a node that reads it afresh.
func TestNodesAgreeAndNeverReuseAnID(t *testing.T) {
	random, log := rand.New(rand.NewPCG(1, 2)), &memoryLog{}
	nodes := []*testNode{newNode(t, log), newNode(t, log), newNode(t, log)}
	nodes[0].run(step{"PUT /config", `{"compatibility":"NONE"}`, ""})
	texts := map[int32]string{}
	for i := range 1500 {
		n, subject := nodes[random.IntN(len(nodes))], fmt.Sprint("s", random.IntN(3))
		permanent := fmt.Sprint("?permanent=", random.IntN(2) == 0)
		switch random.IntN(8) {
		case 0, 1:
			text := avro(fmt.Sprint("f", random.IntN(12)))
			id, err := n.register(subject, text)
			if known, ok := texts[id]; err != nil || ok && known != text {
				t.Fatalf("step %d: id %d for %s, and before for %s: %v", i, id, text, known, err)
			}
			texts[id] = text
		case 2, 3:
			n.call("DELETE /subjects/"+subject+permanent, "")
		case 4:
			n.call(fmt.Sprint("DELETE /subjects/", subject, "/versions/", 1+random.IntN(4), permanent), "")
		case 5:
			log.compact()
		case 6:
			nodes[random.IntN(len(nodes))] = newNode(t, log)
		default:
			const list = "GET /schemas?deleted=true"
			if got, want := n.call(list, ""), newNode(t, log).call(list, ""); got != want {
				t.Fatalf("step %d: a node has\n%s\nand the topic\n%s", i, got, want)
			}
		}
	}
}

func TestConcurrentRegistrations(t *testing.T) {
	log := &memoryLog{}
	nodes := []*testNode{newNode(t, log), newNode(t, log), newNode(t, log)}
	var clients sync.WaitGroup
	for client := range 6 {
		clients.Go(func() {
			for i := range 20 {
				if _, err := nodes[client%3].register("s", avro(fmt.Sprint("f", i+20*(client%2), "?"))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	clients.Wait()
	nodes[0].run(step{"GET /subjects/s/versions/latest", "", `"version":40,"id":40,`})
}

func TestFullRegistryStillDeletes(t *testing.T) {
	n := newNode(t, &memoryLog{})
	n.run(step{"POST /subjects/s/versions", with(`"int"`), ""}, step{"GET /subjects", "", ""})
	n.registry.state.Load().bytes = maxStateBytes
	n.run(
		step{"POST /subjects/t/versions", with(`"long"`), code(codeTooLarge)},
		step{"DELETE /subjects/s", "", ""}, step{"DELETE /subjects/s?permanent=true", "", ""},
		step{"POST /subjects/t/versions", with(`"long"`), ""},
	)
}

func TestIDsSkipAheadOncePerHistory(t *testing.T) {
	log := &memoryLog{}
	next := func() int64 {
		log.compact()
		id, err := newNode(t, log).register(fmt.Sprint("s", len(log.records)), avro(fmt.Sprint("f", len(log.records))))
		if err != nil {
			t.Fatal(err)
		}
		return int64(id)
	}
	before := next()
	for _, forks := range []history.Lineage{{{ID: 5000}}, nil, {{ID: 6000}, {ID: 7000}}, nil} {
		want := before + 1
		for _, fork := range forks {
			want += skipAt(fork.ID)
		}
		if log.lineage = append(log.lineage, forks...); next() != want {
			t.Fatalf("after the forks %v, the id is not %d", forks, want)
		}
		before = want
	}
}

// BenchmarkLookUp shows that the time of a lookup by id does not depend on the number of schemas, and the memory that they take.
func BenchmarkLookUp(b *testing.B) {
	for _, count := range []int{10, 20_000} {
		b.Run(fmt.Sprint(count, "-schemas"), func(b *testing.B) {
			log := &memoryLog{}
			for i := range count {
				names := make([]string, 30) // about 1 KB
				for j := range names {
					names[j] = fmt.Sprint("field_", i, "_", j)
				}
				v := version{schema: &schema{Text: avro(names...), id: int32(i + 1)}, subject: fmt.Sprint("topic-", i, "-value"), number: 1}
				v.guid = v.digest()
				log.records = append(log.records, v.record())
			}
			heap := func() float64 {
				var stats runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&stats)
				return float64(stats.HeapAlloc) / 1e6
			}
			before, n := heap(), newNode(b, log)
			n.run(step{"GET /schemas/ids/1", "", ""})
			used, random := heap()-before, rand.New(rand.NewPCG(1, 2))
			for b.Loop() {
				n.call(fmt.Sprint("GET /schemas/ids/", 1+random.IntN(count)), "")
			}
			b.ReportMetric(used, "MB-of-heap")
		})
	}
}
