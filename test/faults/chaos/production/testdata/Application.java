import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Produces, consumes, runs transactions and works on a queue with the Java client. It exits at the first fatal error.
 * With the system property keytab, it authenticates with Kerberos, and only produces and consumes one topic.
 */
public class Application {
    static final String NAME = System.getenv("CHRONIK_USER");
    static final String KEYTAB = System.getProperty("keytab");
    static final String CARDS = "payments.cards";
    static final AtomicLong sequence = new AtomicLong();

    interface Role {
        void run() throws Exception;
    }

    public static void main(String[] args) {
        List<Role> roles = KEYTAB == null
            ? List.<Role>of(Application::produce, () -> consume("orders", "debits"), Application::work, Application::transfer)
            : List.<Role>of(Application::produceCards, () -> consume(CARDS));
        for (Role role : roles) {
            new Thread(() -> {
                try {
                    role.run();
                } catch (Throwable e) {
                    fail(e);
                }
            }).start();
        }
    }

    static void fail(Throwable e) {
        e.printStackTrace();
        System.out.println("fatal error: " + e + ", caused by " + e.getCause());
        Runtime.getRuntime().halt(1);
    }

    static Map<String, Object> config(Map<String, Object> own) throws Exception {
        Map<String, Object> config = new HashMap<>(own);
        config.put("bootstrap.servers", System.getenv("CHRONIK_BROKERS"));
        config.put("security.protocol", "SASL_SSL");
        config.put("ssl.truststore.type", "PEM");
        config.put("ssl.truststore.location", System.getenv("CHRONIK_CLIENT_CERTS_DIR") + "/ca.crt");
        if (KEYTAB == null) {
            String password = Files.readString(Path.of(System.getenv("CHRONIK_PASSWORD_FILE")));
            config.put("sasl.mechanism", "SCRAM-SHA-512");
            config.put("sasl.jaas.config",
                "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%s\" password=\"%s\";".formatted(NAME, password));
        } else {
            config.put("sasl.mechanism", "GSSAPI");
            config.put("sasl.kerberos.service.name", "kafka");
            config.put("sasl.jaas.config",
                "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=\"%s\" principal=\"%s\";".formatted(KEYTAB, NAME));
        }

        // These are the manual's timeouts for fast failover.
        config.put("request.timeout.ms", "3000");
        config.put("socket.connection.setup.timeout.ms", "2000");
        config.put("socket.connection.setup.timeout.max.ms", "2000");
        return config;
    }

    static void report(String action, String topic, String value, int partition, long offset) {
        System.out.println(action + " " + topic + " " + value + " " + partition + " " + offset);
    }

    static ProducerRecord<String, String> newRecord(String topic, int n) {
        String value = NAME + "/" + sequence.incrementAndGet() + "/" + System.currentTimeMillis();
        report("sent", topic, value, 0, 0);
        return new ProducerRecord<>(topic, n % 2 == 1 ? Integer.toString(n) : "hot", value);
    }

    static void produce() throws Exception {
        var producer = new KafkaProducer<>(config(Map.of()), new StringSerializer(), new StringSerializer());
        for (int n = 0; ; n++) {
            send(producer, newRecord("orders", n));
            if (n % 3 == 0) {
                send(producer, newRecord("jobs", n));
            }
            Thread.sleep(200);
        }
    }

    static void produceCards() throws Exception {
        var producer = new KafkaProducer<>(config(Map.of()), new StringSerializer(), new StringSerializer());
        for (int n = 0; ; n++) {
            send(producer, newRecord(CARDS, n));
            Thread.sleep(500);
        }
    }

    static void send(KafkaProducer<String, String> producer, ProducerRecord<String, String> record) {
        producer.send(record, (stored, e) -> {
            if (e != null) {
                fail(e);
            }
            report("acked", record.topic(), record.value(), stored.partition(), stored.offset());
        });
    }

    static void consume(String... topics) throws Exception {
        var config = config(Map.of("group.id", NAME + "-readers", "auto.offset.reset", "earliest", "isolation.level", "read_committed"));
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topics));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                report("consumed", record.topic(), record.value(), record.partition(), record.offset());
            }
        }
    }

    static void work() throws Exception {
        var config = config(Map.of("group.id", NAME + "-workers"));
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("jobs"));
        while (true) {
            for (var job : consumer.poll(Duration.ofSeconds(1))) {
                report("worked", job.topic(), job.value(), job.partition(), job.offset());
            }
        }
    }

    static void transfer() throws Exception {
        var producer = new KafkaProducer<>(config(Map.of("transactional.id", NAME)), new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        for (int n = 1; ; n++) {
            Thread.sleep(1000);
            var debit = newRecord("debits", n);
            producer.beginTransaction();
            try {
                producer.send(debit);
                producer.send(new ProducerRecord<>("credits", debit.key(), debit.value()));
                if (n % 5 != 0) {
                    producer.commitTransaction();
                    report("committed", "debits", debit.value(), 0, 0);
                    continue;
                }
                producer.flush();
            } catch (KafkaException e) {
                System.err.println("aborting a transaction: " + e); // After a fatal error, the abort fails too.
            }

            producer.abortTransaction();
            report("aborted", "debits", debit.value(), 0, 0);
        }
    }
}
