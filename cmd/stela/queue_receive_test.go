package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
)

func TestQueueReceiveOutcomes(t *testing.T) {
	c := startQueueNode(t)
	runQueueSteps(t, c, queueStep{line: "produce mail", stdin: "a\nb\n"}, queueStep{line: "queue create q -t mail --dead-letters dlq.q"})
	readOnly, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer readOnly.Close()
	cmd := exec.CommandContext(t.Context(), binary(), "queue", "receive", "q", "--exit", "--http="+c.HTTP(1))
	if cmd.Env, cmd.Stdout = process.Environment(), readOnly; cmd.Run() == nil {
		t.Error("the command succeeded without its output")
	}
	runQueueSteps(t, c, []queueStep{
		{line: "queue receive q -n 1 --release --retry-after 1h -o json", want: `"value":"a","deliveries":1}`},
		{line: "queue receive q -n 1 --reject --error bounced -o json", want: `"value":"b","deliveries":1}`},
		{line: "consume dlq.q --from-beginning -n 1 -o json", want: `rejected the record: bounced`},
		{line: "queue receive q --error bounced", status: 2, want: `add --release or --reject`},
		{line: "queue receive q -n 1 --reject --retry-after 1s", status: 2, want: `add --release`},
	}...)
}

func TestQueueReceiveNeedsACountForASocket(t *testing.T) {
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	reader, writer := os.NewFile(uintptr(ends[0]), "reader"), os.NewFile(uintptr(ends[1]), "writer")
	defer reader.Close()
	defer writer.Close()
	var problems strings.Builder
	cmd := exec.CommandContext(t.Context(), binary(), "queue", "receive", "q", "--http", testport.Address(t))
	cmd.Env, cmd.Stdout, cmd.Stderr = process.Environment(), writer, &problems
	err = cmd.Run()
	if err == nil || !strings.Contains(problems.String(), "give --count") {
		t.Errorf("%v: %s", err, &problems)
	}
}

func TestQueueReceiveTakesOnlyWhatAPipeReads(t *testing.T) {
	c := startQueueNode(t)
	runQueueSteps(t, c, queueStep{line: "produce mail", stdin: strings.Repeat("job\n", 50)})
	for i, test := range []struct {
		flags string
		reads int
	}{{"-n all --exit", 1}, {"--count all -o json", 4}, {"-n 30 --reject", 2}} {
		name := fmt.Sprint("q", i)
		await := func(inFlight int) {
			t.Helper()
			want := fmt.Sprintf(`backlog +%d\nin flight +%d\n.*retried +0\n`, 50-test.reads, inFlight)
			c.Eventually(want, func(context.Context) error { return queueStep{line: "queue describe " + name, want: want}.run(t, c) })
		}
		runQueueSteps(t, c, queueStep{line: "queue create -t mail " + name})
		cmd := exec.CommandContext(t.Context(), binary(), strings.Fields("queue receive "+name+" --http="+c.HTTP(1)+" "+test.flags)...)
		cmd.Env = process.Environment()
		pipe, err := cmd.StdoutPipe()
		if err != nil || cmd.Start() != nil {
			t.Fatal("cannot start the command:", err)
		}
		lines := bufio.NewScanner(pipe) // Like head, it takes all that the pipe has.
		for range test.reads {
			lines.Scan()
		}
		await(1) // The reader pauses, as a pager does.
		pipe.Close()
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
		await(0)
	}
}
