package clustertest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

const seatsPerCourse, coursesPerStudent = 3, 2

var (
	errCourseFull  = errors.New("the course is full")
	errStudentBusy = errors.New("the student has too many courses")
)

// enroll is the function of ExampleClient_Append, which another package cannot import.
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

// Writers on all nodes compete for seats while each node in turn, and so the leader, is killed.
func TestConcurrentWritersKeepTheBoundary(t *testing.T) {
	cluster, ctx := testcluster.Embedded(t, 3), boundedContext(t)
	var clients []*client.Client
	for i := range 3 {
		config := cluster.ClientConfig()
		config.HTTP = slices.Concat(config.HTTP[i:], config.HTTP[:i])
		clients = append(clients, must(client.New(config)))
		defer clients[i].Close()
	}
	createSchool(t, clients[0])
	const students, courses = 10, 4 // These are enough students to fill every course.
	var accepted atomic.Int64
	for node := 1; node <= 3; node++ {
		var writers sync.WaitGroup
		finished := make(chan struct{}, students*courses)
		for i := range students * courses {
			writers.Go(func() {
				err := enroll(ctx, clients[i%3], fmt.Sprint(node, "s", i/courses), fmt.Sprint(node, "c", i%courses))
				if err == nil {
					accepted.Add(1)
				} else if !errors.Is(err, errCourseFull) && !errors.Is(err, errStudentBusy) {
					t.Error(err)
				}
				finished <- struct{}{}
			})
		}
		<-finished
		cluster.Kill(node)
		writers.Wait()
		cluster.Start(node)
		cluster.AwaitReady()
	}
	events, counts := must(clients[0].ReadQuery(ctx, "school", nil)).Events, map[string]int{}
	if want := 3 * courses * seatsPerCourse; len(events) != want || int(accepted.Load()) != want {
		t.Errorf("%d events and %d accepted requests, want %d", len(events), accepted.Load(), want)
	}
	for _, e := range events {
		counts[e.Key]++
		if counts[e.Subject]++; counts[e.Key] > seatsPerCourse || counts[e.Subject] > coursesPerStudent {
			t.Errorf("%s in %s exceeds a limit", e.Subject, e.Key)
		}
	}
}
