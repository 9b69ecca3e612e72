// Package clients tests popular Kafka clients with a cluster of three processes:
// kcat, kafkajs, confluent-kafka (librdkafka), franz-go, sarama, kafka-go,
// kafka-python and Kafka's own.
//
// It is a separate module, so that the product does not depend on these
// clients. Each client creates a topic, writes with every codec that it has, reads as a member of a
// group, commits, leaves, joins again and gets only new records, and uses its admin
// calls. Then franz-go checks that all records are stored, with the codec that the
// client chose.
//
// TestRackConsumersReadOn runs all clients that support a rack at once, and also aiokafka.
//
// TestSecured has clients log in to a second cluster, which requires TLS, in every way
// that they know. Kafka's command line tools manage its users and ACLs.
//
// The tests install nothing. `make setup` runs the script install, which puts the clients of other
// languages in the user's cache directory. A test whose client is missing is skipped with a
// message, or fails if CI=true. With -short, only the Go clients run.
//
// `make clients` sets -suites: it adds what takes long, such as franz-go's own tests, Kafka's scripts,
// Streams and Connect, also while nodes are killed or restarted, and the moves from a real Kafka with
// stela link and back with MirrorMaker. It writes docs/reference/compatibility.md.
//
// The TestBehaviour tests, also part of `make clients`, give the same ordinary histories to Kafka and to
// Stela, and compare what clients then see. In some, every partition, producer and consumer must make progress
// beside busy neighbours. -seed chooses the histories.
//
// STELA_BROKERS=host:port,... runs the tests against an existing
// cluster.
package clients
