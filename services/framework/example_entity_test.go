package framework_test

import (
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

func ExampleNewEntity() {
	type Booked struct{ Guest string }
	type Room struct{ Guest string }

	rooms := framework.NewEntity[Room]("rooms")
	framework.Event(rooms, "room.booked", func(s *Room, e Booked) { s.Guest = e.Guest })
	framework.Command(rooms, "book", func(d *framework.Decider, s Room, e Booked) error {
		if s.Guest != "" {
			return framework.Refuse("taken")
		}
		return d.Append(e)
	})

	// A program runs the entity on a log. Core takes the same decisions without one.
	database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "rooms"})
	if err != nil {
		panic(err)
	}
	defer database.Close()
	var inputs []framework.Input
	for _, body := range []string{`{"Guest":"Ann"}`, `{"Guest":"Bob"}`} {
		command, err := rooms.NewCommand("book", "101", "", []byte(body))
		if err != nil {
			panic(err)
		}
		inputs = append(inputs, framework.Input{StoredEvent: command})
	}
	draft, err := framework.NewCore(rooms.Definition(), database).Decide("101", inputs, time.Now())
	if err != nil {
		panic(err)
	}
	fmt.Println(draft.Events[0].Type, string(draft.Events[0].Data))
	fmt.Println("refused:", draft.Rejected[0].Reason)
	// Output:
	// room.booked {"Guest":"Ann"}
	// refused: taken
}
