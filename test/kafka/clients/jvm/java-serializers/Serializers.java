import java.io.*;
import java.net.*;
import java.util.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.flink.formats.avro.registry.confluent.ConfluentSchemaRegistryCoder;

/** The cases of the schema registry in test/kafka/clients/README.md, with Confluent's client and Flink's frames. */
public class Serializers {
    static final String SUBJECT = System.getenv("PREFIX") + ".avro-value", PASSWORD = System.getenv("SASL_PASSWORD");

    interface Step {
        void run() throws Exception;
    }

    /** Returns a client with an empty cache. */
    static CachedSchemaRegistryClient client(String password) {
        return new CachedSchemaRegistryClient(List.of(System.getenv("REGISTRY").split(",")), 100, Map.of(
            "basic.auth.credentials.source", "USER_INFO", "basic.auth.user.info", System.getenv("SASL_USERNAME") + ":" + password,
            "schema.registry.ssl.truststore.type", "PEM", "schema.registry.ssl.truststore.location", System.getenv("SSL_CA")));
    }

    static AvroSchema schema(int version) {
        return new AvroSchema("""
            {"type": "record", "name": "shop.Order", "fields": [{"name": "größe%d", "type": "double", "default": 1e7}]}""".formatted(version));
    }

    static void equal(Object got, Object want) {
        if (!got.equals(want)) {
            throw new AssertionError(got + ", and not " + want);
        }
    }

    static void avro() throws Exception {
        for (int version = 1; version <= 3; version++) {
            var frame = new ByteArrayOutputStream();
            new ConfluentSchemaRegistryCoder(SUBJECT, client(PASSWORD)).writeSchema(schema(version).rawSchema(), frame);
            if (version == 1) {
                var kill = (HttpURLConnection) URI.create(System.getenv("CONTROL") + "/kill?topic=_schemas&partition=0").toURL().openConnection();
                kill.setRequestMethod("POST");
                equal(kill.getResponseCode(), 200);
            }
            var reader = client(PASSWORD);
            equal(new ConfluentSchemaRegistryCoder(reader).readSchema(new ByteArrayInputStream(frame.toByteArray())), schema(version).rawSchema());
            equal(reader.getId(SUBJECT, schema(version)), client(PASSWORD).register(SUBJECT, schema(version)));
            equal(reader.getLatestSchemaMetadata(SUBJECT).getSchema(), schema(version).canonicalString());
        }
        equal(client(PASSWORD).getAllVersions(SUBJECT), List.of(1, 2, 3));
    }

    static void refused(int status, String password, String subject) throws Exception {
        try {
            equal("the id " + client(password).register(subject, new AvroSchema("\"int\"")), status);
        } catch (RestClientException e) {
            equal(e.getStatus(), status);
        }
    }

    static void print(String version, String name, Step step) {
        String detail = "";
        try {
            step.run();
        } catch (Throwable e) {
            e.printStackTrace();
            detail = e.toString().replaceAll("[\"\\\\\\s]", " ");
        }
        System.out.printf("{\"client\":\"java registry client (of Flink)\",\"version\":\"%s\",\"case\":\"%s\",\"result\":\"%s\",\"detail\":\"%s\"}%n",
            version, name, detail.isEmpty() ? "ok" : "failed", detail);
    }

    public static void main(String[] args) {
        print(args[0], "avro", Serializers::avro);
        print(args[0], "refusals", () -> {
            refused(409, PASSWORD, SUBJECT);
            refused(403, PASSWORD, "foreign-value");
            refused(401, "wrong", SUBJECT);
        });
    }
}
