package registry

import (
	"fmt"
	"testing"

	"github.com/stela-db/stela/log/record"
)

func nextID(id int) string { return fmt.Sprintf(`{"id":%d,`, id) }

// An import leaves out the deleted versions, although records still have their ids.
func TestIDsSkipAheadAfterAnImport(t *testing.T) {
	log := &memoryLog{}
	importAs := func(id int) {
		newNode(t, log).run(
			step{"PUT /mode?force=true", `{"mode":"IMPORT"}`, ""},
			step{fmt.Sprint("POST /subjects/old-", id, "/versions"), with(avro(fmt.Sprint("f", id)), fmt.Sprint(`"id":`, id)), nextID(id)},
			step{"DELETE /mode", "", ""},
		)
		log.compact()
	}
	newNode(t, log).run(step{"POST /subjects/a/versions", with(avro("a")), nextID(1)})
	importAs(111)
	newNode(t, log).run(
		step{"POST /subjects/b/versions", with(avro("b")), nextID(1_000_112)},
		step{"POST /subjects/c/versions", with(avro("c")), nextID(1_000_113)},
	)
	importAs(112)
	newNode(t, log).run(step{"POST /subjects/d/versions", with(avro("d")), nextID(1_000_114)})
}

// The registry that a topic was copied from may still give out ids, also if it is Stela's.
func TestIDsSkipAheadInACopy(t *testing.T) {
	log := &memoryLog{}
	log.write(`{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}`, with(`"int"`, `"id":7`))
	for copies := 1; copies <= 2; copies++ {
		log.topic = record.TopicID{byte(copies)}
		for i, id := range []int{6 + 1_000_002*copies, 7 + 1_000_002*copies} {
			name := fmt.Sprint("f", copies, "_", i)
			newNode(t, log).run(step{"POST /subjects/" + name + "/versions", with(avro(name)), nextID(id)})
			log.compact()
		}
	}
}
