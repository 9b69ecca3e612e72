package main

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stela-db/stela/internal/process"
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
