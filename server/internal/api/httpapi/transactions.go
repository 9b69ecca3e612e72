package httpapi

import (
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/api/admin"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A transactionHandler lists the open transactions of Kafka's producers.
type transactionHandler struct {
	broker *broker.Broker
	admin  *admin.Admin
	guard  *guard
}

func (h *transactionHandler) addRoutes(routes *router) {
	routes.addThrottled("GET", "/v1/transactions", "transactions", anyUser, access.RequestPercentage, h.list)
}

type (
	transactionBody struct {
		ID         string                     `json:"id"`
		State      string                     `json:"state"`
		ProducerID int64                      `json:"producerId"`
		StartedAt  string                     `json:"startedAt"`
		AgeMs      int64                      `json:"ageMs"`
		TimeoutMs  int64                      `json:"timeoutMs"`
		Partitions []transactionPartitionBody `json:"partitions"`
	}
	transactionPartitionBody struct {
		spanBody
		OpenOffset int64 `json:"openOffset"`
	}
)

// list returns the open transactions that the client may describe, oldest first. Of the others, it returns only where
// they hold back a topic that the client may describe, which Kafka's ListOffsets tells such a client too.
func (h *transactionHandler) list(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	all, err := h.admin.Transactions(r.Context)
	if err != nil {
		return err
	}
	bodies, others, now := []transactionBody{}, []transactionPartitionBody{}, h.broker.Now()
	for _, t := range all {
		body := transactionBody{
			ID: t.ID, State: t.State, ProducerID: t.Producer, StartedAt: t.Started.UTC().Format(timeLayout),
			AgeMs: max(0, now.Sub(t.Started).Milliseconds()), TimeoutMs: t.Timeout.Milliseconds(), Partitions: []transactionPartitionBody{},
		}
		for _, p := range t.Partitions {
			if h.guard.allows(r, access.Describe, topicNamed(p.Topic)) {
				body.Partitions = append(body.Partitions, transactionPartitionBody{spanOf(p.Span), int64(p.Open)})
			}
		}
		if h.guard.allows(r, access.Describe, access.Resource{Type: access.TransactionalID, Name: t.ID}) {
			bodies = append(bodies, body)
			continue
		}
		for _, p := range body.Partitions {
			if p.OpenOffset >= 0 {
				others = append(others, p)
			}
		}
	}
	return respondValue(r, map[string]any{"transactions": bodies, "heldByOthers": others})
}
