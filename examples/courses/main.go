// Command courses books seats in courses. It is the service that docs/event-sourcing.md builds.
package main

import (
	"cmp"
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework"
)

type Defined struct {
	Seats int       `json:"seats"`
	Until time.Time `json:"until"`
}

type Subscribed struct {
	Student string `json:"student"`
}

type Closed struct{}

type Course struct {
	Defined
	Students []string `json:"students"`
	Closed   bool     `json:"closed"`
}

func courses() *framework.Entity[Course] {
	c := framework.NewEntity[Course]("courses")
	framework.Event(c, "course.defined", func(s *Course, e Defined) { s.Defined = e })
	framework.Event(c, "course.subscribed", func(s *Course, e Subscribed) { s.Students = append(s.Students, e.Student) })
	framework.Event(c, "course.closed", func(s *Course, _ Closed) { s.Closed = true })
	deadline := framework.NewTimer(c, "deadline", func(d *framework.Decider, _ Course, _ struct{}) error {
		return d.Append(Closed{})
	})
	framework.Command(c, "define", func(d *framework.Decider, _ Course, e Defined) error {
		if d.Exists() {
			return framework.Refuse("exists")
		}
		deadline.Start(d, cmp.Or(e.Until, d.Now()), struct{}{}) // A course without a deadline closes at once.
		return d.Append(e)
	})
	framework.Command(c, "subscribe", func(d *framework.Decider, s Course, e Subscribed) error {
		switch {
		case !d.Exists() || s.Closed:
			return framework.Refuse("not-open")
		case len(s.Students) >= s.Seats || slices.Contains(s.Students, e.Student):
			return framework.Refuse("no-seat")
		}
		return d.Append(e)
	})
	return c
}

func main() { framework.Main(courses()) }
