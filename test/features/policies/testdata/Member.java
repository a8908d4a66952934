import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.TimeWindows;

/** A member of the team that the example of docs/policies.md is for. The arguments are an address, ann's password and a directory. */
public class Member {
    static final String CARDS = "payments.cards";
    static final int RECORDS = 300;

    static final Properties login = new Properties();
    static Admin admin;

    public static void main(String[] args) throws Exception {
        login.put("bootstrap.servers", args[0]);
        login.put("security.protocol", "SASL_PLAINTEXT");
        login.put("sasl.mechanism", "SCRAM-SHA-512");
        login.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"ann\" password=\"" + args[1] + "\";");

        try (Admin opened = Admin.create(login)) {
            admin = opened;
            createTopics();
            produce();
            changeTopics();
            for (String protocol : List.of("classic", "streams")) {
                runStreams(protocol, args[2]);
            }
        }
    }

    static void createTopics() throws Exception {
        for (boolean dry : List.of(true, false)) {
            var options = new CreateTopicsOptions().validateOnly(dry);
            var unlimited = new NewTopic("payments.x", 1, (short) 3).configs(Map.of("retention.ms", "-1"));
            rejected("min_replication_factor", admin.createTopics(List.of(new NewTopic("payments.x", 1, (short) 1)), options).all());
            rejected("max_partitions", admin.createTopics(List.of(new NewTopic("payments.x", 10_000, (short) 3)), options).all());
            rejected("1h to 30d, not unlimited", admin.createTopics(List.of(unlimited), options).all());
        }

        var created = admin.createTopics(List.of(new NewTopic(CARDS, 2, (short) 3), new NewTopic("payments.shops", 2, (short) 3)));
        String limit = created.config(CARDS).get().get("retention.bytes").value();
        check(limit.equals("1073741824"), "the new topic has retention.bytes=" + limit);

        // Connect creates its internal topics in this way.
        for (var topic : Map.of("configs", 1, "offsets", 25, "status", 5).entrySet()) {
            var compacted = new NewTopic("payments.connect-" + topic.getKey(), topic.getValue(), (short) 3).configs(Map.of("cleanup.policy", "compact"));
            admin.createTopics(List.of(compacted)).all().get();
        }
    }

    static void produce() throws Exception {
        try (var producer = new KafkaProducer<>(login, new StringSerializer(), new StringSerializer())) {
            for (int i = 0; i < 3; i++) {
                producer.send(new ProducerRecord<>("payments.shops", "shop" + i, "name" + i)).get();
            }
            for (int i = 0; i < RECORDS; i++) {
                producer.send(new ProducerRecord<>(CARDS, "card" + i, "shop" + i % 3));
            }
        }
    }

    static void changeTopics() throws Exception {
        var shorter = new AlterConfigOp(new ConfigEntry("retention.ms", "3600000"), AlterConfigOp.OpType.SET);
        rejected("protected", admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.TOPIC, CARDS), List.of(shorter))).all());
        rejected("35 are in use", admin.createPartitions(Map.of(CARDS, NewPartitions.increaseTo(200))).all());
        rejected("", admin.deleteRecords(Map.of(new TopicPartition(CARDS, 0), RecordsToDelete.beforeOffset(1))).all());
    }

    /** Returns a topology with every kind of internal topic: repartition topics, changelogs, and those of a foreign-key join. */
    static Topology topology(Map<String, Long> counts, Map<String, String> joined) {
        var builder = new StreamsBuilder();
        KStream<String, String> cards = builder.stream(CARDS);
        var byShop = cards.groupBy((card, shop) -> shop);
        byShop.count().toStream().foreach(counts::put);
        byShop.windowedBy(TimeWindows.ofSizeWithNoGrace(Duration.ofDays(40))).count();
        cards.toTable().join(builder.<String, String>table("payments.shops"), shop -> shop, (shop, name) -> name).toStream().foreach(joined::put);
        return builder.build();
    }

    static void runStreams(String protocol, String directory) throws Exception {
        String application = "payments.app-" + protocol;
        var p = new Properties();
        p.putAll(login);
        p.put("application.id", application);
        p.put("group.protocol", protocol);
        p.put("state.dir", directory);
        p.put("default.key.serde", Serdes.StringSerde.class);
        p.put("default.value.serde", Serdes.StringSerde.class);
        p.put("default.dsl.store", "in_memory");
        p.put("commit.interval.ms", "200");
        p.put("repartition.purge.interval.ms", "200");

        var counts = new ConcurrentHashMap<String, Long>();
        var joined = new ConcurrentHashMap<String, String>();
        try (var streams = new KafkaStreams(topology(counts, joined), p)) {
            streams.start();
            await("the counts", () -> counts.equals(Map.of("shop0", 100L, "shop1", 100L, "shop2", 100L)));
            await("the join", () -> joined.size() == RECORDS);

            var trimmed = admin.listTopics().names().get().stream().filter(t -> t.startsWith(application) && !t.endsWith("-changelog")).toList();
            check(trimmed.size() >= 3, "the repartition topics are " + trimmed);
            for (String topic : trimmed) {
                await("the truncation of " + topic, () -> sum(topic, OffsetSpec.earliest()) > 0);
                System.out.printf("%s is trimmed: %d of %d records%n", topic, sum(topic, OffsetSpec.earliest()), sum(topic, OffsetSpec.latest()));
            }
        }
    }

    static long sum(String topic, OffsetSpec which) throws Exception {
        var partitions = new HashMap<TopicPartition, OffsetSpec>();
        for (var partition : admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions()) {
            partitions.put(new TopicPartition(topic, partition.partition()), which);
        }
        return admin.listOffsets(partitions).all().get().values().stream().mapToLong(info -> info.offset()).sum();
    }

    static void rejected(String part, KafkaFuture<?> result) throws Exception {
        try {
            result.get();
        } catch (ExecutionException e) {
            check(e.getCause() instanceof PolicyViolationException && e.getMessage().contains(part), "got " + e.getCause() + ", want " + part);
            System.out.println(e.getCause());
            return;
        }
        check(false, "a request was accepted, want " + part);
    }

    static void await(String what, Callable<Boolean> done) throws Exception {
        long deadline = System.nanoTime() + Duration.ofMinutes(3).toNanos();
        while (!done.call()) {
            check(System.nanoTime() < deadline, "still waiting for " + what);
            Thread.sleep(100);
        }
    }

    static void check(boolean ok, String problem) {
        if (!ok) {
            throw new IllegalStateException(problem);
        }
    }
}
