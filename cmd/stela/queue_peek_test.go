package main

import (
	"context"
	"strings"
	"testing"
)

func TestQueueSingleMessages(t *testing.T) {
	c := startQueueNode(t)
	runQueueSteps(t, c, []queueStep{
		{line: "queue create q -t mail --dead-letters dlq.q --delays"},
		{line: "produce mail", stdin: "a\nb\x1b[2J\n"},
		{line: "queue receive q -n 2 --reject"},
		{line: "produce mail --delay 1h", stdin: strings.Repeat("later\n", 150)},
	}...)
	c.Eventually("the letters", func(context.Context) error {
		return queueStep{line: "queue peek q --dead", want: `ERROR.*\ndlq.q/0/1 +dead +1 +a worker rejected the record[^\x1b]*$`}.run(t, c)
	})
	runQueueSteps(t, c, []queueStep{
		{line: "queue redrive q dlq.q/0/1", want: `\n1 +0 +0 +0\n`},
		{line: "queue redrive q dlq.q/0/1", status: 1, want: `no message waits.*'stela queue peek'`},
		{line: "queue redrive q mail/0/0", status: 2, want: `are in dlq.q`},
		{line: "queue cancel q mail/0/2", want: `mail/0/2 +cancelled`},
		{line: "queue cancel q 2", status: 2, want: `not TOPIC/PARTITION/OFFSET`},
		{line: "queue cancel q mail/1/2", status: 1, want: `no partition 1`},
		{line: "queue cancel q news/0/0", status: 1, want: `does not consume topic news`},
		{line: "queue peek q -n 120", want: `VALUE\nmail/0/1 +ready [^\n]*\nmail/0/3 +delayed +0 +\d{4}-.*mail/0/121 [^\n]*\nthere are more`},
		{line: "queue describe q", want: `cancelled +1\ndead letters +1 `},
	}...)
}

func TestCommandsNameTheMessagesThatTheyDiscard(t *testing.T) {
	runQueueSteps(t, startQueueNode(t), []queueStep{
		{line: "produce mail", stdin: "a\nb\nc\nd\n"},
		{line: "queue create q -t mail --dead-letters dlq.q --hold-retention=false"},
		{line: "queue receive q -n 1"},
		{line: "topic trim mail --before 1 --dry-run", want: `1 +1\n$`},
		{line: "topic trim mail --before 3 --dry-run", want: `queue q loses up to 2 `},
		{line: "queue create held -t mail"},
		{line: "topic alter mail -c retention.ms=3600000", want: `changed\nwarning: [^\n]* queue q;[^\n]*\n$`},
		{line: "queue reset q --to end", want: `queue q has dropped up to 3 `},
		{line: "queue reset q --to start", want: `earliest\n$`},
		{line: "queue delete held", want: `queue held leaves up to 4 [^\n]*\n$`},
		{line: "queue create done -t mail"},
		{line: "queue receive done -n 4"},
		{line: "queue delete done", want: `deleted\n$`},
		{line: "queue create done -t mail", want: `continues where it was when it was deleted; to start elsewhere, use 'stela queue reset'`},
		{line: "queue delete done", want: `deleted\n$`},
		{line: "topic delete dlq.q mail", want: `dead letters of queue q.*queue q loses up to 4 `},
	}...)
}
