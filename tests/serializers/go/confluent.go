package main

import (
	"errors"
	"net/http"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/rest"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/proto"
)

// confluent is the client of confluent-kafka-go.
type confluent struct{ client schemaregistry.Client }

func newConfluent() library {
	config := schemaregistry.NewConfigWithBasicAuthentication(os.Getenv("REGISTRY"), os.Getenv("LOGIN"), os.Getenv("PASSWORD"))
	config.SslCaLocation = os.Getenv("CA")
	return confluent{must(schemaregistry.NewClient(config))}
}

func (c confluent) write() []record {
	var records []record
	for suffix, placeID := range map[string]serde.SchemaIDSerializerFunc{"": serde.PrefixSchemaIDSerializer, "-header": serde.HeaderSchemaIDSerializer} {
		add := func(format string, serializer serde.Serializer, value any) {
			r := record{topic: "go-" + format + suffix}
			headers, data, err := serializer.SerializeWithHeaders(r.topic, value)
			r.value = must(data, err)
			for _, header := range headers {
				r.header = header.Value
			}
			records = append(records, r)
		}
		avro := must(avrov2.NewSerializer(c.client, serde.ValueSerde, avrov2.NewSerializerConfig()))
		json := must(jsonschema.NewSerializer(c.client, serde.ValueSerde, jsonschema.NewSerializerConfig()))
		buffers := must(protobuf.NewSerializer(c.client, serde.ValueSerde, protobuf.NewSerializerConfig()))
		avro.SchemaIDSerializer, json.SchemaIDSerializer, buffers.SchemaIDSerializer = placeID, placeID, placeID
		add("avro", avro, new(order))
		add("json", json, new(order))
		add("protobuf", buffers, protobufOrder())
	}
	c.manage()
	return records
}

func (c confluent) manage() {
	const subject = "go-managed-value"
	number, text := schemaregistry.SchemaInfo{Schema: `"int"`}, schemaregistry.SchemaInfo{Schema: `"string"`}
	id := must(c.client.Register(subject, number, false))
	expect(must(c.client.GetLatestSchemaMetadata(subject)).ID, id)
	expect(must(c.client.TestCompatibility(subject, 1, text)), false)
	_, err := c.client.Register(subject, text, false)
	rejection, _ := errors.AsType[*rest.Error](err)
	expect(rejection != nil && rejection.Code == http.StatusConflict, true)
	must(c.client.UpdateCompatibility(subject, schemaregistry.None))
	expect(must(c.client.GetCompatibility(subject)) == schemaregistry.None, true)
	must(c.client.Register(subject, text, true))
	expect(must(c.client.GetVersion(subject, text, false)), 2)
	expect(must(c.client.DeleteSubjectVersion(subject, 1, false)), 1)
	expect(must(c.client.GetAllVersions(subject)), []int{2})
	expect(must(c.client.DeleteSubject(subject, false)), []int{2})
	must(c.client.DeleteSubject(subject, true))
}

func (c confluent) read(r record) (read Order) {
	var headers []kafka.Header
	if len(r.header) > 0 {
		headers = []kafka.Header{{Key: "__value_schema_id", Value: r.header}}
	}
	switch r.format() {
	case "avro":
		deserializer := must(avrov2.NewDeserializer(c.client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
		check(deserializer.DeserializeWithHeadersInto(r.topic, headers, r.value, &read))
	case "json":
		config := jsonschema.NewDeserializerConfig()
		config.EnableValidation = true
		deserializer := must(jsonschema.NewDeserializer(c.client, serde.ValueSerde, config))
		check(deserializer.DeserializeWithHeadersInto(r.topic, headers, r.value, &read))
	default:
		deserializer := must(protobuf.NewDeserializer(c.client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
		check(deserializer.ProtoRegistry.RegisterMessage(orderType()))
		read = fromProtobuf(must(deserializer.DeserializeWithHeaders(r.topic, headers, r.value)).(proto.Message))
	}
	return read
}
