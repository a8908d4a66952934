import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.function.Predicate;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** One of the two clusters, with topics of numbered records: record n is in partition n % PARTITIONS, where it is the (n / PARTITIONS)th. */
final class Side implements AutoCloseable {
    static final int PARTITIONS = 3;
    private static final long BEGAN = System.currentTimeMillis() - 3_600_000; // the time of record 0

    final String name;
    final Admin admin;
    private final Program program;
    private final String bootstrap;

    Side(Program program, String name, String bootstrap) {
        this.program = program;
        this.name = name;
        this.bootstrap = bootstrap;
        Properties p = properties();
        p.put("default.api.timeout.ms", "180000");
        admin = Admin.create(p);
    }

    private Properties properties() {
        Properties p = new Properties();
        p.put("bootstrap.servers", bootstrap);
        p.put("client.id", program.prefix);
        return p;
    }

    void create(String topic, Map<String, String> configs) throws Exception {
        program.await(topic + " at " + name, () -> {
            try {
                admin.createTopics(List.of(new NewTopic(topic, Optional.of(PARTITIONS), Optional.empty()).configs(configs))).all().get();
            } catch (ExecutionException e) {
                if (!(e.getCause() instanceof TopicExistsException)) { // it may be the answer to a repeated request
                    throw e;
                }
            }
            return null;
        });
    }

    /** Null if the topic is there with all its partitions and these configs, and no others of its own. */
    String differs(String topic, Map<String, String> configs) throws Exception {
        var partitions = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
        if (partitions.size() != PARTITIONS) {
            return topic + " has the partitions " + partitions;
        }
        var r = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        Map<String, String> own = new HashMap<>();
        admin.describeConfigs(List.of(r)).all().get().get(r).entries().forEach(e -> {
            if (e.source() == org.apache.kafka.clients.admin.ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG) {
                own.put(e.name(), e.value());
            }
        });
        return own.equals(configs) ? null : topic + " has the configs " + own + ", not " + configs;
    }

    /** Some records have no key, some no value. Compacted topics need keys. */
    private static ProducerRecord<byte[], byte[]> numbered(String topic, int n, boolean compacted) {
        var r = new ProducerRecord<>(topic, n % PARTITIONS, BEGAN + n, !compacted && n % 10 == 0 ? null : bytes("key " + n),
            n % 17 == 0 ? null : bytes("value " + n + " and more of it".repeat(n % 5)));
        r.headers().add("number", bytes("" + n)).add("nothing", null).add("number", bytes("a second one"));
        return r;
    }

    private static byte[] bytes(String s) {
        return s.getBytes(StandardCharsets.UTF_8);
    }

    void write(String topic, int from, int to, boolean compacted) throws Exception {
        Properties p = properties();
        p.put("linger.ms", "20");
        try (var producer = new KafkaProducer<>(p, new ByteArraySerializer(), new ByteArraySerializer())) {
            Future<?>[] sent = new Future<?>[to - from];
            for (int n = from; n < to; n++) {
                sent[n - from] = producer.send(numbered(topic, n, compacted));
            }
            for (Future<?> f : sent) {
                f.get();
            }
        }
    }

    /** Stores the last offsets of the source's topic where MirrorMaker looks for its own, as skip_old of docs/cluster-links.md does. */
    void skipOld(Side source, String topic) throws Exception {
        String offsets = "mm2-offsets." + source.name + ".internal"; // an earlier case has made it
        try (var consumer = new KafkaConsumer<>(source.properties(), new ByteArrayDeserializer(), new ByteArrayDeserializer());
            var producer = new KafkaProducer<>(properties(), new ByteArraySerializer(), new ByteArraySerializer())) {
            for (var end : consumer.endOffsets(partitions(topic)).entrySet()) {
                String key = "[\"MirrorSourceConnector\",{\"cluster\":\"" + source.name + "\",\"partition\":" + end.getKey().partition()
                    + ",\"topic\":\"" + topic + "\"}]";
                producer.send(new ProducerRecord<>(offsets, bytes(key), bytes("{\"offset\":" + (end.getValue() - 1) + "}"))).get();
            }
        }
    }

    /** Compares a record, and returns its place among those of its partition. */
    private static int place(ConsumerRecord<byte[], byte[]> r, boolean compacted) {
        Header number = r.headers().headers("number").iterator().next();
        int n = Integer.parseInt(new String(number.value(), StandardCharsets.UTF_8));
        ProducerRecord<byte[], byte[]> want = numbered(r.topic(), n, compacted);
        Program.check(r.partition() == want.partition() && r.timestamp() == want.timestamp() && Arrays.equals(r.key(), want.key())
            && Arrays.equals(r.value(), want.value()) && r.headers().equals(want.headers()), "record %d has become %s", n, r);
        return n / PARTITIONS;
    }

    /** How many of n records are in a partition. */
    static int in(int partition, int n) {
        return (n - partition + PARTITIONS - 1) / PARTITIONS;
    }

    /** Reads a topic from its beginning: it has records 0 to n, each once and in its place, and nothing else. */
    void hasAll(String topic, int n, boolean compacted) throws Exception {
        List<TopicPartition> all = partitions(topic);
        try (var consumer = new KafkaConsumer<>(properties(), new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(all);
            consumer.seekToBeginning(all);
            int[] next = new int[PARTITIONS];
            program.await(topic + " at " + name, () -> {
                for (var r : consumer.poll(Duration.ofMillis(100))) {
                    int place = place(r, compacted);
                    Program.check(place == next[r.partition()], "after %d records of partition %d of %s at %s comes number %d", next[r.partition()],
                        r.partition(), topic, name, place);
                    next[r.partition()]++;
                }
                Map<TopicPartition, Long> ends = consumer.endOffsets(all);
                boolean read = all.stream().allMatch(tp -> next[tp.partition()] == in(tp.partition(), n) && consumer.position(tp) == ends.get(tp));
                return read ? null : Arrays.toString(next) + " of " + n + " records have arrived";
            });
        }
    }

    private static List<TopicPartition> partitions(String topic) {
        return List.of(new TopicPartition(topic, 0), new TopicPartition(topic, 1), new TopicPartition(topic, 2));
    }

    /** What a member of a group has read: for each partition, the place of the first record and the one after the last. */
    record Reading(int[] first, int[] next) { }

    /**
     * A member of the group reads until it has enough, commits, and leaves. Where the group has no place in a partition, it begins there at the
     * beginning if it is new, and fails otherwise.
     */
    Reading member(String group, String topic, boolean isNew, Predicate<Reading> enough) throws Exception {
        Properties p = properties();
        p.put("group.id", group);
        p.put("auto.offset.reset", isNew ? "earliest" : "none");
        p.put("enable.auto.commit", "false");
        p.put("max.poll.records", "100");
        Reading read = new Reading(new int[] {-1, -1, -1}, new int[PARTITIONS]);
        try (var consumer = new KafkaConsumer<>(p, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            program.await("what " + group + " reads at " + name, () -> {
                for (var r : consumer.poll(Duration.ofMillis(100))) {
                    int at = r.partition();
                    int place = place(r, false);
                    if (read.first[at] < 0) {
                        read.first[at] = place;
                    } else {
                        Program.check(place <= read.next[at], "after record %d of partition %d comes number %d", read.next[at] - 1, at, place);
                    }
                    read.next[at] = place + 1;
                }
                return enough.test(read) ? null : "it has come to " + Arrays.toString(read.next);
            });
            consumer.commitSync();
        }
        return read;
    }

    /** The committed offsets of a group, -1 where there is none. */
    long[] committed(String group, String topic) throws Exception {
        var offsets = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        return partitions(topic).stream().mapToLong(tp -> offsets.get(tp) == null ? -1 : offsets.get(tp).offset()).toArray();
    }

    @Override
    public void close() {
        admin.close(Duration.ofSeconds(10));
    }
}
