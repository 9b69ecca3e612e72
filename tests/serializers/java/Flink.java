import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Base64;
import java.util.List;
import java.util.Map;

import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecord;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecordBuilder;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroDeserializationSchema;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroSerializationSchema;

/** Writes and reads records with Flink's format and the client of Confluent in it. See ../check.py for the input and output. */
public class Flink {
    static final String URL = System.getenv("REGISTRY");
    static final Map<String, String> CONFIG = Map.of(
        "basic.auth.credentials.source", "USER_INFO",
        "basic.auth.user.info", System.getenv("LOGIN") + ":" + System.getenv("PASSWORD"),
        "schema.registry.ssl.truststore.type", "PEM",
        "schema.registry.ssl.truststore.location", System.getenv("CA"));

    public static void main(String[] arguments) throws Exception {
        Schema.Parser parser = new Schema.Parser();
        Schema customer = parser.parse(Files.readString(Path.of("customer.avsc")));
        Schema order = parser.parse(Files.readString(Path.of("order.avsc")));
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        if (arguments[0].equals("write")) {
            GenericRecord zoe = new GenericRecordBuilder(customer).set("name", "Zoë").build();
            byte[] value = ConfluentRegistryAvroSerializationSchema.forGeneric("java-avro-value", order, URL, CONFIG)
                .serialize(new GenericRecordBuilder(order).set("id", 7).set("customer", zoe).build());
            out.println("java-avro," + Base64.getEncoder().encodeToString(value) + ",");
            manage();
            return;
        }
        ConfluentRegistryAvroDeserializationSchema<GenericRecord> format = ConfluentRegistryAvroDeserializationSchema.forGeneric(order, URL, CONFIG);
        for (String line : new InputStreamReader(System.in, StandardCharsets.UTF_8).readAllLines()) {
            String[] fields = line.split(",");
            GenericRecord read = format.deserialize(Base64.getDecoder().decode(fields[1]));
            out.println(fields[0] + "," + read.get("id") + "," + ((GenericRecord) read.get("customer")).get("name"));
        }
    }

    static void manage() throws Exception {
        String subject = "java-managed-value";
        AvroSchema number = new AvroSchema("\"int\"");
        AvroSchema text = new AvroSchema("\"string\"");
        CachedSchemaRegistryClient client = new CachedSchemaRegistryClient(URL, 10, CONFIG);
        int id = client.register(subject, number);
        expect(client.getLatestSchemaMetadata(subject).getId(), id);
        expect(client.getVersion(subject, number), 1);
        expect(client.getAllSubjectsById(id).contains(subject), true);
        expect(client.getSchemas(subject, false, true).size(), 1);
        expect(client.testCompatibility(subject, text), false);
        expect(client.testCompatibilityVerbose(subject, text).isEmpty(), false);
        try {
            client.register(subject, text);
            throw new AssertionError("an incompatible schema was registered");
        } catch (RestClientException rejection) {
            expect(rejection.getStatus(), 409);
        }
        client.updateCompatibility(subject, "NONE");
        expect(client.getCompatibility(subject), "NONE");
        client.register(subject, text, true);
        expect(client.deleteSchemaVersion(subject, "1"), 1);
        expect(client.getAllVersions(subject), List.of(2));
        expect(client.deleteSubject(subject), List.of(2));
        expect(client.deleteSubject(subject, true), List.of(1, 2));
    }

    static void expect(Object got, Object want) {
        if (!got.equals(want)) {
            throw new AssertionError("got " + got + ", want " + want);
        }
    }
}
