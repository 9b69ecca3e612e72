package client_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/stela-db/stela/client"
)

const seatsPerCourse, coursesPerStudent = 3, 2

var (
	errCourseFull  = errors.New("the course is full")
	errStudentBusy = errors.New("the student has too many courses")
)

// enroll keeps two rules that no single stream could guard.
func enroll(ctx context.Context, c *client.Client, student, course string) error {
	event := client.TopicEvent{Key: course, ID: rand.Text(), Type: "enrolled", Source: "/school", Subject: student}
	if err := event.SetTags("course:"+course, "student:"+student); err != nil {
		return err
	}
	query := client.Query{
		{Types: []string{"enrolled"}, Tags: []string{"course:" + course}},
		{Types: []string{"enrolled"}, Tags: []string{"student:" + student}},
	}
	for {
		history, err := c.ReadQuery(ctx, "school", query)
		if err != nil {
			return err
		}
		seats, courses := 0, 0
		for _, e := range history.Events {
			switch {
			case e.Key == course && e.Subject == student:
				return nil // The student is in the course already.
			case e.Key == course:
				seats++
			default:
				courses++
			}
		}
		if seats >= seatsPerCourse {
			return errCourseFull
		}
		if courses >= coursesPerStudent {
			return errStudentBusy
		}
		_, err = c.Append(ctx, "school", client.TopicAppend{
			Events:    []client.TopicEvent{event},
			Condition: &client.Condition{FailIfEventsMatch: query, After: history.Cursor},
		})
		if _, outdated := errors.AsType[*client.ConditionError](err); !outdated {
			return err
		}
	}
}

// A dynamic consistency boundary: read the events that a decision depends on, and append only if no
// such event was stored meanwhile. Writers for other courses and students never conflict.
func ExampleClient_Append() {
	config, stop := startNode()
	defer stop()
	ctx := context.Background()
	c := must(client.New(config))
	defer c.Close()
	topic := client.Topic{Name: "school", Partitions: 1, Configs: map[string]string{"eventstore.tags": "true"}}
	if err := c.CreateTopics(ctx, topic); err != nil {
		fmt.Println(err)
		return
	}
	for _, student := range []string{"ada", "bob", "cy", "dee"} {
		fmt.Println(student, "math:", enroll(ctx, c, student, "math"))
	}
	for _, course := range []string{"art", "law"} {
		fmt.Println("ada", course+":", enroll(ctx, c, "ada", course))
	}
	// Output:
	// ada math: <nil>
	// bob math: <nil>
	// cy math: <nil>
	// dee math: the course is full
	// ada art: <nil>
	// ada law: the student has too many courses
}
