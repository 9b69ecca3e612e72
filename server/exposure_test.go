package server

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// No machine has the address 192.0.2.1, so a node that passed the check would serve nothing.
func TestEmbeddedNodeRejectsUnsafeSettings(t *testing.T) {
	for want, config := range map[string]Config{
		"other machines can reach http 192.0.2.1:9644": {HTTP: "192.0.2.1:9644"},
		meta.KeyOAuthIssuer:                            {Auth: AuthRequired, BrokerConfigs: map[string]string{meta.KeyOAuthKeysURL: "file:///keys.json"}},
	} {
		config.Storage = vfs.NewMem()
		s, err := New(config)
		if err == nil {
			s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
