package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"slices"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
)

// franz is the client of franz-go, which leaves the encoding of values to its caller.
type franz struct{ client *sr.Client }

var types = map[string]sr.SchemaType{"avro": sr.TypeAvro, "json": sr.TypeJSON, "protobuf": sr.TypeProtobuf}

func newFranz() library {
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("CA"))))
	return franz{must(sr.NewClient(sr.URLs(os.Getenv("REGISTRY")), sr.DialTLSConfig(&tls.Config{RootCAs: authorities}),
		sr.BasicAuth(os.Getenv("LOGIN"), os.Getenv("PASSWORD"))))}
}

func (f franz) write() []record {
	var records []record
	add := func(format, file, reference string, index []int, encode func(sr.Schema) ([]byte, error)) {
		topic := "franz-" + format
		schema := sr.Schema{
			Schema: string(must(os.ReadFile(file))), Type: types[format],
			References: []sr.SchemaReference{{Name: reference, Subject: reference, Version: 1}},
		}
		created := must(f.client.CreateSchema(context.Background(), topic+"-value", schema))
		header := must(new(sr.ConfluentHeader).AppendEncode(nil, created.ID, index))
		records = append(records, record{topic: topic, value: append(header, must(encode(schema))...)})
	}
	add("avro", "order.avsc", "shop.Customer", nil, func(schema sr.Schema) ([]byte, error) { return avro.Marshal(f.parseAvro(schema), order) })
	add("json", "order.json", "customer.json", nil, func(sr.Schema) ([]byte, error) { return json.Marshal(order) })
	add("protobuf", "order.proto", "shop/customer.proto", []int{0}, func(sr.Schema) ([]byte, error) { return proto.Marshal(protobufOrder()) })
	f.manage(context.Background())
	return records
}

func (f franz) parseAvro(schema sr.Schema) avro.Schema {
	names := &avro.SchemaCache{}
	for _, reference := range schema.References {
		must(avro.ParseWithCache(must(f.client.SchemaTextByVersion(context.Background(), reference.Subject, reference.Version)), "", names))
	}
	return must(avro.ParseWithCache(schema.Schema, "", names))
}

func (f franz) manage(ctx context.Context) {
	const subject = "franz-managed-value"
	number, text := sr.Schema{Schema: `"long"`}, sr.Schema{Schema: `"bytes"`}
	expect(len(must(f.client.SupportedTypes(ctx))), len(types))
	first := must(f.client.CreateSchema(ctx, subject, number))
	expect(must(f.client.LookupSchema(ctx, subject, number)).ID, first.ID)
	expect(must(f.client.SchemaTextByID(ctx, first.ID)), number.Schema)
	expect(must(f.client.SubjectsByID(ctx, first.ID)), []string{subject})
	expect(len(must(f.client.SchemaUsagesByID(ctx, first.ID))), 1)
	expect(slices.Contains(must(f.client.Subjects(ctx)), subject), true)
	expect(slices.ContainsFunc(must(f.client.AllSchemas(ctx)), func(s sr.SubjectSchema) bool { return s.Subject == subject }), true)
	expect(len(must(f.client.SchemaReferences(ctx, "shop.Customer", 1))) > 0, true)

	verdict := must(f.client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, text))
	expect(!verdict.Is && len(verdict.Messages) > 0, true)
	_, err := f.client.CreateSchema(ctx, subject, text)
	rejection, _ := errors.AsType[*sr.ResponseError](err)
	expect(rejection != nil && rejection.StatusCode == http.StatusConflict, true)
	check(f.client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, subject)[0].Err)
	expect(f.client.Compatibility(ctx, subject)[0].Level, sr.CompatNone)
	expect(must(f.client.CreateSchema(ctx, subject, text)).Version, 2)
	check(f.client.ResetCompatibility(ctx, subject)[0].Err)
	expect(f.client.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), subject)[0].Level, sr.CompatBackward)
	expect(f.client.Mode(sr.WithParams(ctx, sr.DefaultToGlobal), subject)[0].Mode, sr.ModeReadWrite)

	check(f.client.DeleteSchema(ctx, subject, 1, sr.SoftDelete))
	expect(must(f.client.SubjectVersions(ctx, subject)), []int{2})
	expect(len(must(f.client.Schemas(sr.WithParams(ctx, sr.ShowDeleted), subject))), 2)
	must(f.client.DeleteSubject(ctx, subject, sr.SoftDelete))
	expect(must(f.client.DeleteSubject(ctx, subject, sr.HardDelete)), []int{1, 2})
}

func (f franz) read(r record) (read Order) {
	var header sr.ConfluentHeader
	id, data, err := header.DecodeID(r.value)
	check(err)
	schema := must(f.client.SchemaByID(context.Background(), id))
	expect(schema.Type, types[r.format()])
	switch schema.Type {
	case sr.TypeAvro:
		check(avro.Unmarshal(f.parseAvro(schema), data, &read))
	case sr.TypeJSON:
		check(json.Unmarshal(data, &read))
	case sr.TypeProtobuf:
		_, data, err = header.DecodeIndex(data, 1)
		message := orderType().New().Interface()
		check(proto.Unmarshal(must(data, err), message))
		read = fromProtobuf(message)
	}
	return read
}
