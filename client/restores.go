package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// A Restore says that a cluster's data was restored from a backup. The cluster lacks everything that
// was written between the two times.
type Restore struct {
	Point time.Time `json:"point"` // of the backup
	At    time.Time `json:"at"`    // of the restore
}

// Restores returns the restores that led to this cluster, the oldest first. It asks each HTTP address
// at most once, and needs Describe on the cluster.
func (c *Client) Restores(ctx context.Context) ([]Restore, error) {
	err := errors.New("no HTTP address is configured")
	for _, address := range c.config.HTTP {
		var got httpResponse
		got, err = c.sendToCluster(ctx, address, func(ctx context.Context, base string) (*http.Request, error) {
			return http.NewRequestWithContext(ctx, http.MethodGet, base+"/v1/cluster", nil)
		})
		if err == nil && got.status != http.StatusOK {
			err = got.eventsError()
		}
		var body struct{ Restores []Restore }
		if err == nil {
			err = json.Unmarshal(got.body, &body)
		}
		if err == nil {
			return body.Restores, nil
		}
	}
	return nil, fmt.Errorf("ask the cluster for its restores: %w", err)
}
