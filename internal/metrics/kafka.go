package metrics

import (
	"sync"
	"sync/atomic"
)

// Kafka has the metrics of the Kafka server.
type Kafka struct {
	Connections           *Gauge   // open now
	FetchSessions         *Gauge   // open now
	ConnectionsAccepted   *Counter // since the start
	ConnectionsRefused    *Counter // because of a limit
	ReceivedBytes         *Counter // all requests, framing included
	SentBytes             *Counter // all responses, framing included
	FollowerBytes         *Counter // of batches that were sent as a follower
	FailedAuthentications *Counter // by SASL
	FailedHandshakes      *Counter // of TLS

	registry  *Registry
	topics    sync.Map              // topic name → *KafkaTopic
	count     atomic.Int64          // entries of topics; written by Topic and DeleteMissingTopics
	throttled map[string]*Histogram // by quota
}

// KafkaRequest has the metrics of one type of request.
type KafkaRequest struct {
	Latency *Histogram // from reading the last byte until the response is passed to the connection's writer
	Errors  *Counter   // responses with any error code, and requests after which the connection was closed
}

// KafkaTopic has the metrics of one topic.
type KafkaTopic struct {
	ProducedBytes, ProducedRecords *Counter // acknowledged
	FetchedBytes, FetchedRecords   *Counter // sent to consumers
}

// MaxTopics is how many topics have counters of their own; all others share those of the name "(other)".
const MaxTopics = 10_000

const otherTopics = "(other)" // not a legal topic name

// quotas are Kafka's names of them.
var quotas = []string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate", "connection_creation_rate"}

// NewKafka returns the metrics of a Kafka server; the registry may be nil.
func NewKafka(registry *Registry) *Kafka {
	k := &Kafka{
		Connections: registry.Gauge("stela_kafka_connections",
			"Kafka connections that are open."),
		FetchSessions: registry.Gauge("stela_kafka_fetch_sessions",
			"Fetch sessions of Kafka clients, at most max.incremental.fetch.session.cache.slots."),
		ConnectionsAccepted: registry.Counter("stela_kafka_connections_accepted_total",
			"Kafka connections accepted."),
		ConnectionsRefused: registry.Counter("stela_kafka_connections_refused_total",
			"Kafka connections closed immediately because of a connection limit."),
		ReceivedBytes: registry.Counter("stela_kafka_received_bytes_total",
			"Bytes of all Kafka requests."),
		SentBytes: registry.Counter("stela_kafka_sent_bytes_total",
			"Bytes of all Kafka responses."),
		FollowerBytes: registry.Counter("stela_kafka_follower_fetched_bytes_total",
			"Bytes of record batches that this node sent as a follower to consumers in its rack."),
		FailedAuthentications: registry.Counter("stela_kafka_authentication_failures_total",
			"Kafka logins that failed because of wrong credentials."),
		FailedHandshakes: registry.Counter("stela_kafka_tls_handshake_failures_total",
			"Connections of Kafka clients whose TLS handshake failed."),
		registry: registry, throttled: map[string]*Histogram{},
	}
	for _, quota := range quotas {
		k.throttled[quota] = registry.Histogram("stela_kafka_throttle_time_seconds",
			"How long clients were throttled after requests that exceeded a quota.", "quota", quota)
	}
	registry.Observe(k.emitTopics())
	return k
}

// Request registers the series of one type of request, named in lower case, such
// as "produce". It must be called once per name.
func (k *Kafka) Request(name string) *KafkaRequest {
	return &KafkaRequest{
		Latency: k.registry.Histogram("stela_kafka_request_latency_seconds",
			"Time from a request's last byte to its response.", "request", name),
		Errors: k.registry.Counter("stela_kafka_request_errors_total",
			"Requests whose response carries an error.", "request", name),
	}
}

// Throttled has the times for which clients were throttled by a quota, which is named as in Kafka.
func (k *Kafka) Throttled(quota string) *Histogram { return k.throttled[quota] }

// Topic returns the counters of a topic, and creates them if necessary.
// The topic must exist: do not pass a name from a request without checking it.
func (k *Kafka) Topic(name string) *KafkaTopic {
	if topic, ok := k.topics.Load(name); ok {
		return topic.(*KafkaTopic)
	}
	if k.count.Load() >= MaxTopics {
		name = otherTopics
	}
	fresh := &KafkaTopic{
		ProducedBytes: &Counter{}, ProducedRecords: &Counter{},
		FetchedBytes: &Counter{}, FetchedRecords: &Counter{},
	}
	topic, loaded := k.topics.LoadOrStore(name, fresh)
	if !loaded {
		k.count.Add(1)
	}
	return topic.(*KafkaTopic)
}

// DeleteMissingTopics drops the counters of topics for which exists reports false.
func (k *Kafka) DeleteMissingTopics(exists func(topic string) bool) {
	k.topics.Range(func(name, _ any) bool {
		if name != otherTopics && !exists(name.(string)) {
			if _, there := k.topics.LoadAndDelete(name); there {
				k.count.Add(-1)
			}
		}
		return true
	})
}

func (k *Kafka) emitTopics() func(Emit) {
	bytes := NewDesc(KindCounter, "stela_kafka_request_bytes_total",
		"Bytes of record batches acknowledged (produce) and sent (consume).", "topic", "request")
	produced := NewDesc(KindCounter, "stela_kafka_records_produced_total",
		"Records acknowledged.", "topic")
	fetched := NewDesc(KindCounter, "stela_kafka_records_fetched_total",
		"Records sent to consumers.", "topic")
	return func(emit Emit) {
		k.topics.Range(func(name, value any) bool {
			topic := value.(*KafkaTopic)
			emit(bytes, float64(topic.ProducedBytes.Value()), name.(string), "produce")
			emit(bytes, float64(topic.FetchedBytes.Value()), name.(string), "consume")
			emit(produced, float64(topic.ProducedRecords.Value()), name.(string))
			emit(fetched, float64(topic.FetchedRecords.Value()), name.(string))
			return true
		})
	}
}
