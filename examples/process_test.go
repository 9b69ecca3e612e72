package examples_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/tests/testcluster"
)

// An instance is one process of an example service.
type instance struct {
	program, address, data string
	cluster                *testcluster.Cluster
	process                *process.Process
}

func (i *instance) start(t *testing.T) {
	t.Helper()
	i.process, _ = testcluster.Run(t, process.Config{Path: i.program, Args: []string{
		"--brokers", i.cluster.Kafka(1), "--http", i.cluster.HTTP(1), "--listen", i.address, "--data", i.data,
	}})
	testcluster.Eventually(t, "the instance is ready", func(ctx context.Context) error {
		_, err := testcluster.Get(ctx, client.Security{}, i.address+"/readyz")
		return err
	})
}

// A response holds what the tests need from a state, a command's result or a problem document.
type response struct {
	status    int
	token     string
	Detail    string
	Duplicate bool
	Students  []string
	Closed    bool
	Mail      json.RawMessage
	Welcomed  bool
}

// call sends a request with one header. It returns an error if a client would have to retry.
func (i *instance) call(ctx context.Context, method, path, header, value, body string) (response, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+i.address+"/"+filepath.Base(i.program)+"/"+path, strings.NewReader(body))
	if err != nil {
		return response{}, err
	}
	request.Header.Set(header, value)
	got, err := http.DefaultClient.Do(request)
	if err != nil {
		return response{}, err
	}
	defer got.Body.Close()
	text, err := io.ReadAll(got.Body)
	if err != nil {
		return response{}, err
	}
	r := response{status: got.StatusCode, token: got.Header.Get("Consistency-Token")}
	if r.status == http.StatusServiceUnavailable {
		return r, fmt.Errorf("%s", text)
	}
	return r, json.Unmarshal(text, &r)
}

func (i *instance) post(ctx context.Context, path, key, body string) (response, error) {
	return i.call(ctx, http.MethodPost, path, "Idempotency-Key", key, body)
}

func (i *instance) subscribe(ctx context.Context, course string, student int) (response, error) {
	return i.post(ctx, course+"/subscribe", fmt.Sprint(student), fmt.Sprintf(`{"student":"s%02d"}`, student))
}

// retry calls until there is a final response.
func retry(t *testing.T, call func(context.Context) (response, error)) (r response) {
	t.Helper()
	if err := testcluster.Poll(t.Context(), func(ctx context.Context) (err error) {
		r, err = call(ctx)
		return err
	}); err != nil {
		t.Error(err)
	}
	return r
}

func (i *instance) define(t *testing.T, course string, until time.Time) {
	t.Helper()
	body := fmt.Sprintf(`{"seats":5,"until":%q}`, until.Format(time.RFC3339Nano))
	if r := retry(t, func(ctx context.Context) (response, error) { return i.post(ctx, course+"/define", "1", body) }); r.status != http.StatusOK {
		t.Fatalf("define %s: %+v", course, r)
	}
}

func (i *instance) get(t *testing.T, course, token string) response {
	t.Helper()
	return retry(t, func(ctx context.Context) (response, error) {
		return i.call(ctx, http.MethodGet, course, "Consistency-Token", token, "")
	})
}

func build(t *testing.T, name string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), name)
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, "./"+name).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}

func TestTwoInstances(t *testing.T) {
	program := build(t, "courses")
	cluster := testcluster.Embedded(t, 1)
	log, err := client.New(cluster.ClientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	wantEvents := func(course string, want int) {
		t.Helper()
		if events, err := log.Stream("courses", course).All(t.Context()); err != nil || len(events) != want {
			t.Errorf("%s has %d events, want %d: %v", course, len(events), want, err)
		}
	}
	var instances [2]*instance
	for n := range instances {
		instances[n] = &instance{program: program, cluster: cluster, address: testport.Address(t), data: t.TempDir()}
		instances[n].start(t)
	}
	first, second := instances[0], instances[1]

	first.define(t, "go", time.Now().Add(24*time.Hour))
	winners := raceForSeats(t, first, second)
	wantEvents("go", 7) // One of them starts the timer.

	// The killed instance recognizes the commands that took effect, whichever instance took them.
	first.start(t)
	var token string
	for student := range 40 {
		r := retry(t, func(ctx context.Context) (response, error) { return first.subscribe(ctx, "go", student) })
		if won := slices.Contains(winners, fmt.Sprintf("s%02d", student)); won != (r.status == http.StatusOK) || won != r.Duplicate {
			t.Errorf("student %d, who has a seat: %t, repeats the command: %+v", student, won, r)
		}
		token = r.token
	}
	wantEvents("go", 7)
	wantStudents := func(i *instance) {
		t.Helper()
		if got := slices.Sorted(slices.Values(i.get(t, "go", token).Students)); !slices.Equal(got, winners) {
			t.Errorf("students %v, want %v", got, winners)
		}
	}
	wantStudents(first)
	wantStudents(second)

	// Both instances fire the timer, and one event results.
	first.define(t, "soon", time.Now().Add(500*time.Millisecond))
	for _, i := range instances {
		testcluster.Eventually(t, "the timer closes the course", func(context.Context) error {
			if r := i.get(t, "soon", ""); !r.Closed {
				return fmt.Errorf("%+v", r)
			}
			return nil
		})
		if r := retry(t, func(ctx context.Context) (response, error) { return i.subscribe(ctx, "soon", 1) }); r.Detail != "not-open" {
			t.Errorf("subscribe after the deadline: %+v", r)
		}
	}

	out, err := exec.CommandContext(t.Context(), program, "rebuild", "--switch", "--service", first.address).CombinedOutput()
	if want := "rebuilt from 11 events: equal to the live state, and now in use\n"; err != nil || string(out) != want {
		t.Errorf("rebuild: %v: %s", err, out)
	}
	wantStudents(first)

	testcluster.Stop(t, second.process)
	second.data = t.TempDir()
	second.start(t)
	wantStudents(second)
	wantEvents("soon", 4)

	testcluster.Stop(t, first.process)
	testcluster.Stop(t, second.process)
	confirmRestore(t, first, log)
	token = "" // It belongs to the deleted topic.
	wantStudents(first)
}

// confirmRestore replaces the topic with a copy, as a restore does, and starts an instance on that.
func confirmRestore(t *testing.T, i *instance, log *client.Client) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	run := func(want string, succeeds bool, args ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), testcluster.Timeout)
		defer cancel()
		out, err := exec.CommandContext(ctx, i.program, append(args, "--brokers", i.cluster.Kafka(1))...).CombinedOutput()
		if (err == nil) != succeeds || !strings.Contains(string(out), want) {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	streams := map[string][]client.Event{}
	for _, key := range []string{"go", "soon"} {
		events, err := log.Stream("courses", key).All(t.Context())
		check(err)
		streams[key] = events
	}
	ends, err := log.EndOffsets(t.Context(), "courses")
	check(err)
	deletion, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+i.cluster.HTTP(1)+"/v1/topics/courses", nil)
	check(err)
	deleted, err := http.DefaultClient.Do(deletion)
	check(err)
	check(deleted.Body.Close())
	confirm := []string{"confirm-restore", "--topic", "courses"}
	run("does not exist", false, confirm...)
	check(log.CreateTopics(t.Context(), client.EventStoreTopic("courses", int32(len(ends["courses"])))))
	run("now has 0", false, confirm...)
	for key, events := range streams {
		_, err := log.Stream("courses", key).Append(t.Context(), client.ExpectNone, events...)
		check(err)
	}
	i.data = t.TempDir()
	run(strings.Join(confirm, " "), false, "--http", i.cluster.HTTP(1), "--listen", i.address, "--data", i.data)
	run("with 11 events", true, confirm...)
	i.start(t)
}

// raceForSeats lets forty students subscribe at once, half of them through each instance, and kills
// one instance at its first response. It returns the students who were told that they have a seat.
func raceForSeats(t *testing.T, killed, survivor *instance) (winners []string) {
	t.Helper()
	var responses [40]response
	var students sync.WaitGroup
	kill := sync.OnceFunc(killed.process.Kill)
	for student := range responses {
		students.Go(func() {
			if student%2 == 0 {
				// Whatever the instance has done with the command, its response counts as lost.
				_, _ = killed.subscribe(t.Context(), "go", student)
				kill()
			}
			responses[student] = retry(t, func(ctx context.Context) (response, error) { return survivor.subscribe(ctx, "go", student) })
		})
	}
	students.Wait()
	for student, r := range responses {
		if r.status == http.StatusOK {
			winners = append(winners, fmt.Sprintf("s%02d", student))
		} else if r.status != http.StatusConflict || r.Detail != "no-seat" {
			t.Errorf("student %d: %+v, want a seat or the refusal no-seat", student, r)
		}
	}
	if len(winners) != 5 {
		t.Fatalf("%d students have one of five seats: %v", len(winners), winners)
	}
	return winners
}
