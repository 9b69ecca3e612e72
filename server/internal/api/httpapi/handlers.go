package httpapi

import (
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
)

// parts are what several handlers share. Only this file sees them together; a handler gets those that it uses.
type parts struct {
	store         *streamStore
	counted       *metrics.HTTP
	logins        *logins
	guard         *guard
	audit         *auditor
	quotas        *throttler
	history       *histories
	memory        *responseMemory
	subscriptions *subscriptions
	ready         func() error
}

func newParts(config *Config, api brokerAPI) *parts {
	p := &parts{store: &api.streamStore, ready: api.ready, counted: metrics.NewHTTP(config.Metrics)}
	p.logins = &logins{control: config.Access, logger: config.Logger}
	p.guard = &guard{control: config.Access, logins: p.logins, awaitMetadata: api.awaitMetadata, timeout: config.RequestTimeout}
	p.audit = &auditor{control: config.Access, logger: config.Logger}
	p.quotas = newThrottler(config, p.guard, p.counted)
	p.history = &histories{broker: config.Broker, appliedTopic: api.appliedTopic}
	p.memory = newResponseMemory(config)
	p.subscriptions = newSubscriptions(config, p.guard, p.history, p.counted.SentBytes)
	return p
}

// addHandlers makes the handler of each resource, and lets it add its routes. The server compares a
// request with the routes in this order, so the frequent ones come first.
func (p *parts) addHandlers(server *httpserver.Server, config *Config) {
	b := config.Broker
	coldReads, scans, cursors := newColdReads(p.memory), newScans(config, p.guard, p.memory), newCursorStore()
	changes := &metadataChanges{broker: b, guard: p.guard, audit: p.audit, quotas: p.quotas}
	repairs, address := &repairs{broker: b, audit: p.audit}, &kafkaAddress{}
	routes := &router{
		http: server, counted: p.counted, broker: b, guard: p.guard, history: p.history, quotas: p.quotas, memory: p.memory,
		logger: config.Logger,
	}
	for _, handler := range []interface{ addRoutes(*router) }{
		&streamHandler{
			store: p.store, guard: p.guard, audit: p.audit, history: p.history, memory: p.memory, coldReads: coldReads,
			subscriptions: p.subscriptions, timeout: config.RequestTimeout,
		},
		&eventHandler{store: p.store, history: p.history, coldReads: coldReads, subscriptions: p.subscriptions},
		&replayHandler{broker: b, history: p.history, coldReads: coldReads},
		&recordReadHandler{broker: b, history: p.history, scans: scans, cursors: cursors},
		&recordWriteHandler{broker: b, store: p.store, queues: config.Queues, guard: p.guard, audit: p.audit},
		&messageHandler{broker: b, queues: config.Queues, guard: p.guard, audit: p.audit, history: p.history, memory: p.memory, scans: scans},
		&storyHandler{broker: b, guard: p.guard, history: p.history, scans: scans, cursors: cursors},
		&erasureHandler{broker: b, guard: p.guard, audit: p.audit, history: p.history},
		&healthHandler{isReady: p.ready, guard: p.guard},
		&metricsHandler{registry: config.Metrics, scrape: make(chan struct{}, 1)},
		&topicHandler{broker: b, queues: config.Queues, guard: p.guard, audit: p.audit, changes: changes},
		&queueHandler{broker: b, queues: config.Queues, guard: p.guard, audit: p.audit, quotas: p.quotas, history: p.history, changes: changes},
		&groupHandler{broker: b, admin: config.Admin, guard: p.guard, audit: p.audit, quotas: p.quotas},
		&transactionHandler{broker: b, admin: config.Admin, guard: p.guard},
		&clusterHandler{
			broker: b, admin: config.Admin, membership: config.Membership, audit: p.audit, version: config.Version,
			address: address, tellKafka: config.Advertise,
		},
		&backupHandler{broker: b, source: config.Backup, archiver: config.Archiver, guard: p.guard, audit: p.audit, repairs: repairs, logger: config.Logger},
		&tierHandler{broker: b, guard: p.guard, audit: p.audit, repairs: repairs, logger: config.Logger},
		&accessHandler{broker: b, control: config.Access, guard: p.guard, address: address},
	} {
		handler.addRoutes(routes)
	}
	if config.Registry != nil {
		(&registryHandler{registry: config.Registry, guard: p.guard, audit: p.audit}).addRoutes(routes)
	}
	routes.add("GET", "/openapi.yaml", "openapi", anyUser, serveOpenAPI)
}
