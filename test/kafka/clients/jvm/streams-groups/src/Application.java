import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.StreamsGroupDescription;
import org.apache.kafka.clients.admin.StreamsGroupMemberAssignment.TaskIds;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The instances of one Tally, a steady flow of events for it, and a reader that demands each count once and in its place. */
class Application extends Program implements AutoCloseable {
    static final int WORDS = 16;

    final Map<String, Child> instances = new TreeMap<>();
    final List<String> settings = new ArrayList<>(List.of("group.protocol=streams", "processing.guarantee=exactly_once_v2"));
    final KafkaProducer<String, String> producer = new KafkaProducer<>(properties(), new StringSerializer(), new StringSerializer());
    final Path work = Path.of(variable("WORK"), prefix);
    volatile boolean flowing = true;
    volatile long rounds; // each has one event for every word
    volatile long firstOutput; // ms since 1970
    volatile long longestPause; // ms between two counts of a word
    private volatile long counted; // the lowest count
    private volatile Exception failure;
    private volatile boolean closed;
    private final Thread flow = new Thread(this::flow);
    private int partitions;

    Application(String prefix) {
        super(prefix, Duration.ofMinutes(5));
    }

    /** Creates the topics and starts the flow. */
    void open(int partitions) throws Exception {
        this.partitions = partitions;
        for (String name : List.of("events", "words", "counts")) {
            create(topic(name));
        }
        for (int w = 0; w < WORDS; w++) {
            producer.send(new ProducerRecord<>(topic("words"), null, System.currentTimeMillis() - 60_000, "" + w, "known")).get();
        }
        flow.start();
    }

    void create(String topic) throws Exception {
        try {
            admin.createTopics(List.of(new NewTopic(topic, Optional.of(partitions), Optional.empty()))).all().get();
        } catch (ExecutionException e) {
            check(e.getCause() instanceof TopicExistsException, "%s", e); // The first answer was lost.
        }
    }

    void configure(String name, String value) throws Exception {
        var set = new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, prefix), List.of(set))).all().get();
    }

    private void flow() {
        Properties p = properties();
        p.put("isolation.level", "read_committed");
        p.put("auto.offset.reset", "earliest");
        long[] counts = new long[WORDS];
        long[] times = new long[WORDS];
        try (var reader = new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            reader.assign(IntStream.range(0, partitions).mapToObj(i -> new TopicPartition(topic("counts"), i)).toList());
            for (long due = 0; !closed; counted = Arrays.stream(counts).min().getAsLong()) {
                if (flowing && System.currentTimeMillis() >= due) {
                    due = System.currentTimeMillis() + 200;
                    rounds++;
                    for (int w = 0; w < WORDS; w++) {
                        producer.send(new ProducerRecord<>(topic("events"), w % partitions, null, "" + w));
                    }
                }
                for (var r : reader.poll(Duration.ofMillis(50))) {
                    int w = Integer.parseInt(r.key());
                    check(Long.parseLong(r.value()) == ++counts[w] && counts[w] <= rounds, "count %d of %d for word %d is %s", counts[w], rounds, w, r.value());
                    long now = System.currentTimeMillis();
                    firstOutput = firstOutput == 0 ? now : firstOutput;
                    longestPause = Math.max(longestPause, times[w] == 0 ? 0 : now - times[w]);
                    times[w] = now;
                }
            }
        } catch (RuntimeException e) {
            failure = e;
        }
    }

    /** Starts an instance, with the state that one of this name has left. */
    void start(String name, String... more) throws Exception {
        List<String> all = new ArrayList<>(settings);
        all.addAll(List.of("bootstrap.servers=" + bootstrap, "application.id=" + prefix, "client.id=" + name, "application.server=" + name + ":1",
            "state.dir=" + work.resolve(name + ".state")));
        all.addAll(List.of(more));
        instances.put(name, new Child(name, work, "Tally", all.toArray(String[]::new)));
    }

    void stop(String name, String command) throws Exception {
        Child c = instances.remove(name);
        c.tell(command);
        check(c.awaitEnd(120) == 0, "%s", c.dead());
    }

    @Override
    void await(String what, Callable<String> missing) throws Exception {
        super.await(what, () -> {
            check(failure == null, "%s", failure);
            for (Child c : instances.values()) {
                check(c.alive(), "%s", c.dead());
            }
            return missing.call();
        });
    }

    /** Waits for the counts of all events so far. */
    void awaitCounts() throws Exception {
        long want = rounds + (flowing ? 1 : 0);
        await("count " + want, () -> counted >= want ? null : "a word is at " + counted);
    }

    StreamsGroupDescription describe() throws Exception {
        return admin.describeStreamsGroups(List.of(prefix)).all().get().get(prefix);
    }

    /** Waits until so many members have equal shares of the active tasks, and count. */
    void awaitBalance(int members) throws Exception {
        await("a balance among " + members, () -> {
            var d = describe();
            boolean fair = d.members().stream().allMatch(m -> size(m.assignment().activeTasks()) == 2 * partitions / members);
            return fair && d.members().size() == members && d.groupState() == GroupState.STABLE ? null : d.groupState() + " " + d.members();
        });
        awaitCounts();
    }

    static int size(Collection<TaskIds> tasks) {
        return tasks.stream().mapToInt(t -> t.partitions().size()).sum();
    }

    @Override
    public void close() throws InterruptedException {
        closed = true;
        for (Child c : instances.values()) {
            c.kill();
        }
        flow.join();
        producer.close(Duration.ZERO);
        admin.close(Duration.ZERO);
    }
}
