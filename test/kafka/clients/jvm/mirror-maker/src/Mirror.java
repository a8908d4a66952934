import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;

/** The client matrix' program for MirrorMaker 2: topics and consumer groups move from Apache Kafka and to it, see test/kafka/clients/README.md. */
public final class Mirror extends Program {
    private static final String NAME = "mirror-maker";
    private static final Map<String, String> CONFIGS = Map.of("retention.ms", "-1", "segment.bytes", "1048576", "max.message.bytes", "2000000");
    private static final Map<String, String> COMPACTED = Map.of("cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0.3");
    private static final int MORE = 30; // records that are written after a switch

    private final Path work = Path.of(variable("WORK"), prefix); // a second run has a prefix of its own
    private final Side chronik = new Side(this, "chronik", bootstrap);
    private final Side kafka = new Side(this, "kafka", variable("KAFKA_BROKERS"));
    private final List<Child> running = new ArrayList<>();

    private Mirror() {
        super(variable("PREFIX"), Duration.ofMinutes(5));
    }

    public static void main(String[] args) throws Exception {
        Mirror m = new Mirror();
        Files.createDirectories(m.work);
        try {
            m.print(NAME, "from-kafka", () -> m.move(m.kafka, m.chronik));
            m.print(NAME, "to-kafka", () -> m.move(m.chronik, m.kafka));
            m.print(NAME, "back-to-kafka", m::back);
        } finally {
            for (Child c : m.running) {
                c.kill();
            }
            m.chronik.close();
            m.kafka.close();
            m.admin.close(Duration.ofSeconds(10));
        }
    }

    /** The settings of docs/cluster-links.md, with shorter intervals, for a Kafka of one broker, and without the other programs' topics. */
    private Child mirror(Side from, Side to, String topics) throws Exception {
        List<String> p = new ArrayList<>(List.of(
            "clusters=kafka,chronik", "kafka.bootstrap.servers=" + variable("KAFKA_BROKERS"), "chronik.bootstrap.servers=" + bootstrap,
            from.name + "->" + to.name + ".enabled=true", "topics=" + topics, "groups=" + prefix.replace(".", "\\\\.") + "\\\\..*",
            "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "sync.group.offsets.enabled=true", "offset-syncs.topic.location=target", "emit.heartbeats.enabled=false", "sync.topic.acls.enabled=false",
            from.name + ".consumer.isolation.level=read_committed", to.name + ".producer.enable.idempotence=true", to.name + ".producer.compression.type=lz4",
            from.name + ".consumer.allow.auto.create.topics=false", to.name + ".producer.max.request.size=16777216",
            "config.properties.exclude=.*throttled.replicas,message.timestamp.(type|before.*|difference.*),min.insync.replicas,unclean.*,leader.racks,replicas.pinned,remote.replication.enable,write.caching",
            "sync.group.offsets.interval.seconds=1", "emit.checkpoints.interval.seconds=1", "refresh.groups.interval.seconds=1",
            "refresh.topics.interval.seconds=1", "sync.topic.configs.interval.seconds=1", to.name + ".offset.flush.interval.ms=1000"));
        String replicas = to == kafka ? "1" : "3";
        for (String of : List.of("", "offset.storage.", "status.storage.", "config.storage.", "checkpoints.topic.", "offset-syncs.topic.", "heartbeats.topic.")) {
            p.add(of + "replication.factor=" + replicas);
        }
        String name = "mirror-" + running.size();
        Child c = new Child(name, work, "org.apache.kafka.connect.mirror.MirrorMaker", Files.write(work.resolve(name + ".properties"), p).toString());
        running.add(c);
        return c;
    }

    /** Waits for something that the last MirrorMaker does; if it is dead or too slow, its log says why. */
    private void mirrored(String what, java.util.concurrent.Callable<String> missing) throws Exception {
        Child c = running.get(running.size() - 1);
        try {
            await(what, () -> {
                check(c.alive(), "%s", c.dead());
                return missing.call();
            });
        } catch (IllegalStateException e) {
            throw new IllegalStateException(e.getMessage() + "; " + c.tail(), e);
        }
    }

    /** Half of the records are there when MirrorMaker begins, and half come while it copies. Then the groups change sides. */
    private String move(Side from, Side to) throws Exception {
        String topic = topic("from-" + from.name);
        String compacted = topic + ".compacted";
        String half = topic("half-" + from.name); // a group that has read half of what was there
        String all = topic("all-" + from.name); // and one that has read everything
        from.create(topic, CONFIGS);
        from.create(compacted, COMPACTED);
        from.write(topic, 0, lines / 2, false);
        from.write(compacted, 0, 300, true);
        Side.Reading read = from.member(half, topic, true, r -> Arrays.stream(r.next()).sum() >= lines / 4);
        Child mirror = mirror(from, to, topic.replace(".", "\\\\.") + ".*");
        mirrored(topic + " at " + to.name, () -> to.differs(topic, CONFIGS));
        killLeader(topic, 0);
        from.write(topic, lines / 2, lines, false);
        to.hasAll(topic, lines, false);
        mirrored(compacted + " at " + to.name, () -> to.differs(compacted, COMPACTED));
        to.hasAll(compacted, 300, true);

        // Who has read everything goes on exactly there.
        from.member(all, topic, true, this::everything);
        long[] ends = from.committed(all, topic);
        mirrored("the place of " + all, () -> {
            long[] at = to.committed(all, topic);
            return Arrays.equals(at, ends) ? null : Arrays.toString(at) + ", not " + Arrays.toString(ends);
        });
        // Who has not, misses nothing, and may read again what it has read. MirrorMaker leaves out a partition that it can't translate an offset of.
        mirrored("a place of " + half, () -> Arrays.stream(to.committed(half, topic)).max().getAsLong() < 0 ? "in no partition" : null);
        int code = mirror.end(60);
        check(code == 0 || code == 143, "MirrorMaker ended with code %d: %s", code, mirror.tail());
        Side.Reading rest = to.member(half, topic, true, this::everything);
        int repeated = 0;
        for (int i = 0; i < Side.PARTITIONS; i++) {
            check(rest.first()[i] <= read.next()[i], "%s has read %d records of partition %d at %s, and goes on with number %d at %s", half, read.next()[i], i,
                from.name, rest.first()[i], to.name);
            repeated += read.next()[i] - rest.first()[i];
        }
        System.err.printf("from %s: a group that had read %d records reads %d of them again%n", from.name, Arrays.stream(read.next()).sum(), repeated);
        return "";
    }

    private boolean everything(Side.Reading r) {
        return has(r, lines);
    }

    private static boolean has(Side.Reading r, int n) {
        for (int i = 0; i < Side.PARTITIONS; i++) {
            if (r.next()[i] < Side.in(i, n)) {
                return false;
            }
        }
        return true;
    }

    /** After the move from Kafka, new records of Chronik go there, and no old ones. So the group can return. */
    private String back() throws Exception {
        String topic = topic("from-kafka");
        String group = topic("all-kafka");
        kafka.skipOld(chronik, topic);
        chronik.write(topic, lines, lines + MORE, false); // producers need not wait for MirrorMaker
        Child c = mirror(chronik, kafka, topic.replace(".", "\\\\."));
        newOnes(chronik, group, topic, lines);
        kafka.hasAll(topic, lines + MORE, false);
        long[] ends = chronik.committed(group, topic);
        mirrored("the place of " + group, () -> {
            long[] at = kafka.committed(group, topic);
            return Arrays.equals(at, ends) ? null : Arrays.toString(at) + ", not " + Arrays.toString(ends);
        });
        int code = c.end(60);
        check(code == 0 || code == 143, "MirrorMaker ended with code %d: %s", code, c.tail());
        kafka.write(topic, lines + MORE, lines + 2 * MORE, false);
        newOnes(kafka, group, topic, lines + MORE);
        return "";
    }

    /** The group reads the records after the first n, and none of those. */
    private void newOnes(Side at, String group, String topic, int n) throws Exception {
        Side.Reading r = at.member(group, topic, false, x -> has(x, n + MORE));
        for (int i = 0; i < Side.PARTITIONS; i++) {
            check(r.first()[i] == Side.in(i, n), "%s goes on at %s with number %d of partition %d, not %d", group, at.name, r.first()[i], i, Side.in(i, n));
        }
    }
}
