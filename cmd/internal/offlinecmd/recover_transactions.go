package offlinecmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server"
)

// A recoverTransaction is a transaction that a recovery ends or finds torn.
type recoverTransaction struct {
	TransactionalID string        `json:"transactionalId"`
	ProducerID      int64         `json:"producerId"`
	Outcome         string        `json:"outcome"` // aborted, committed or torn
	Present         []recoverPart `json:"present"`
	Incomplete      []recoverPart `json:"incomplete"`
	PartsUnknown    bool          `json:"partsUnknown"`
}

// A recoverPart is a partition or a consumer group in a transaction.
type recoverPart struct {
	Topic     string `json:"topic,omitempty"`
	Partition *int32 `json:"partition,omitempty"`
	Offset    *int64 `json:"offset,omitempty"` // of the transaction's first record
	Group     string `json:"group,omitempty"`
}

func newRecoverTransaction(t *server.RecoveredTransaction) recoverTransaction {
	outcome := "aborted"
	if t.Torn {
		outcome = "torn"
	} else if t.Committed {
		outcome = "committed"
	}
	return recoverTransaction{t.ID, t.ProducerID, outcome, newRecoverParts(t.Present), newRecoverParts(t.Incomplete), t.PartsUnknown}
}

func newRecoverParts(parts []server.TransactionPart) []recoverPart {
	all := make([]recoverPart, len(parts))
	for i, p := range parts {
		all[i] = recoverPart{Topic: p.Topic, Group: p.Group}
		if p.Topic != "" {
			all[i].Partition = &p.Partition
		}
		if p.First >= 0 {
			all[i].Offset = new(int64(p.First))
		}
	}
	return all
}

func (p recoverPart) String() string {
	switch {
	case p.Group != "":
		return "group " + p.Group
	case p.Partition == nil:
		return "a lost topic"
	case p.Offset == nil:
		return fmt.Sprintf("%s/%d", p.Topic, *p.Partition)
	}
	return fmt.Sprintf("%s/%d@%d", p.Topic, *p.Partition, *p.Offset)
}

func transactionTable(transactions []recoverTransaction) *command.Table {
	list := func(parts []recoverPart, more bool) string {
		var names []string
		for _, p := range parts {
			names = append(names, p.String())
		}
		if more {
			names = append(names, "unknown places")
		}
		return cmp.Or(strings.Join(names, ", "), "-")
	}
	table := &command.Table{Header: []string{"TRANSACTIONAL ID", "PRODUCER", "OUTCOME", "PRESENT IN", "MAY BE INCOMPLETE IN"}}
	for _, t := range transactions {
		table.Add(cmp.Or(t.TransactionalID, "(unknown)"), t.ProducerID, t.Outcome, list(t.Present, false), list(t.Incomplete, t.PartsUnknown))
	}
	return table
}
