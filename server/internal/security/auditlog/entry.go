package auditlog

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/stela-db/stela/server/internal/security/access"
)

// An entry is one record of the audit log.
type entry struct {
	ID           string         `json:"id"` // the same when the record was written twice
	Time         time.Time      `json:"time"`
	Node         int32          `json:"node"`
	Principal    string         `json:"principal,omitempty"`
	Host         string         `json:"host,omitempty"` // the client's IP address
	About        subject        `json:"about,omitzero"` // whom the client asked about, if not itself
	Via          string         `json:"via,omitempty"`  // Kafka's API key or the HTTP route
	Operation    string         `json:"operation,omitempty"`
	ResourceType string         `json:"resourceType,omitempty"`
	ResourceName string         `json:"resourceName,omitempty"`
	Allowed      bool           `json:"allowed"`
	Details      map[string]any `json:"details,omitempty"` // of a change
	Error        string         `json:"error,omitempty"`   // why an allowed change was not made
	Count        int64          `json:"count,omitempty"`   // of equal refusals since Since
	Since        time.Time      `json:"since,omitzero"`
	Dropped      int64          `json:"dropped,omitempty"` // refusals before this record that are in no other
}

// A subject is whom a question to /v1/access is about. Nothing proves that it has sent a request.
type subject struct {
	Principal string `json:"principal"`
	Host      string `json:"host"`
}

const (
	// maxTextBytes bounds each text that a client sent.
	maxTextBytes = 256
	// maxEntryBytes bounds a record. The details of a larger one are left out.
	maxEntryBytes = 64 << 10
)

// truncate returns a copy of at most maxTextBytes, which does not keep the client's request in memory.
func truncate(text string) string {
	if len(text) > maxTextBytes {
		return strings.ToValidUTF8(text[:maxTextBytes], "") + "…"
	}
	return strings.Clone(text)
}

func truncateClient(c *access.Client) access.Client {
	return access.Client{Principal: access.Principal(truncate(string(c.Principal))), Host: c.Host}
}

// encode returns the record's value.
func (e *entry) encode() ([]byte, error) {
	value, err := json.Marshal(e)
	if err != nil || len(value) <= maxEntryBytes {
		return value, err
	}
	short := *e
	short.Details = map[string]any{"omitted": "the details are too long"}
	return json.Marshal(short)
}
