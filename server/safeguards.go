package server

import "github.com/stela-db/stela/server/internal/cluster/meta"

// safeguards lists the settings with which this node keeps clients out. Nodes of different releases
// compare these texts, so they must not change. An optional login or optional TLS keeps no client out.
func (c Config) safeguards() (settings []string) {
	if c.Auth == AuthRequired {
		settings = append(settings, "--auth required")
		if !isTrue(c.brokerValue(meta.KeyAllowEveryone)) {
			settings = append(settings, "-c "+meta.KeyAllowEveryone+"=false")
		}
	}
	if c.TLS == TLSRequired {
		settings = append(settings, "--tls required")
	}
	if c.ClientCerts == ClientCertsRequired {
		settings = append(settings, "--client-certs required")
	}
	return settings
}
