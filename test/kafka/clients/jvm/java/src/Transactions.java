import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Records are read and answered in transactions that commit what was read, while leaders die and some are aborted. */
final class Transactions {
    private static final int COMMITS = 12; // transactions that are committed
    private static final int SIZE = 50; // records that each of them reads at most
    private static final int PARTITIONS = 3;

    private final Matrix m;
    private final TopicPartition from;
    private final String to;
    private final String id;
    private final Map<String, Integer> aborted = new HashMap<>(); // transactions whose records are all stored, and how many
    private KafkaProducer<byte[], byte[]> producer;

    Transactions(Matrix m) {
        this.m = m;
        this.from = new TopicPartition(m.topic("questions"), 0);
        this.to = m.topic("answers");
        this.id = m.topic("exchange");
    }

    private KafkaProducer<byte[], byte[]> start() {
        Properties p = m.properties();
        p.put("transactional.id", id);
        p.put("max.block.ms", "120000"); // leaders die, and the machine is busy
        var started = new KafkaProducer<>(p, new ByteArraySerializer(), new ByteArraySerializer());
        started.initTransactions();
        return started;
    }

    String run() throws Exception {
        m.create(from.topic(), 1);
        m.create(to, PARTITIONS);
        try (var p = Data.producer(m, "none", 1 << 20)) {
            long base = Data.base();
            for (int i = 0; i < 2 * COMMITS * SIZE; i++) {
                p.send(Data.record(from.topic(), 0, "question", i, base));
            }
        }
        producer = start();
        Map<String, String> settings = new HashMap<>(Map.of("group.id", from.topic(), "group.protocol", m.protocol, "isolation.level", "read_committed",
            "max.poll.records", String.valueOf(SIZE)));
        if (m.protocol.equals("classic")) {
            settings.remove("group.protocol"); // which old versions do not know
            settings.put("session.timeout.ms", "10000");
        }
        long answered;
        try (var consumer = Data.consumer(m, settings)) {
            consumer.subscribe(List.of(from.topic()));
            for (int n = 0, done = 0; done < COMMITS;) {
                Matrix.check(m.inTime(), "%d of %d transactions are committed", done, COMMITS);
                var records = Data.poll(consumer, 500).records(from);
                if (!records.isEmpty() && exchange(n++, records, consumer)) {
                    done++;
                }
            }
            answered = committed(consumer);
        }
        fence();
        compare(answered);
        return "";
    }

    private long committed(KafkaConsumer<byte[], byte[]> consumer) {
        OffsetAndMetadata o = consumer.committed(java.util.Set.of(from)).get(from);
        return o == null ? 0 : o.offset();
    }

    /** Does a transaction, and says whether it is committed. Each fourth is aborted. */
    private boolean exchange(int n, List<ConsumerRecord<byte[], byte[]>> records, KafkaConsumer<byte[], byte[]> consumer) throws Exception {
        try {
            producer.beginTransaction();
            answer(n, records);
            if (n % 4 != 3) {
                long next = records.get(records.size() - 1).offset() + 1;
                producer.sendOffsetsToTransaction(Map.of(from, new OffsetAndMetadata(next)), consumer.groupMetadata());
                producer.commitTransaction();
                return true;
            }
            producer.flush();
            producer.abortTransaction();
            aborted.put(String.valueOf(n), records.size());
        } catch (KafkaException e) {
            System.err.printf("transaction %d: %s%n", n, e);
            try {
                producer.abortTransaction();
            } catch (KafkaException | IllegalStateException again) {
                System.err.printf("transaction %d, a new producer: %s%n", n, again);
                producer.close();
                producer = start();
            }
        }
        // On behind the last one that is committed. Who has lost the partition begins there by itself.
        if (consumer.assignment().contains(from)) {
            consumer.seek(from, committed(consumer));
        }
        return false;
    }

    private void answer(int n, List<ConsumerRecord<byte[], byte[]>> records) throws Exception {
        for (int i = 0; i < records.size(); i++) {
            var r = records.get(i);
            if (i == records.size() / 2 && n == 2) {
                m.killLeader(to, 0);
            }
            if (i == records.size() / 2 && n == 5) {
                m.ask("/kill?transactional=" + URLEncoder.encode(id, StandardCharsets.UTF_8));
            }
            producer.send(new ProducerRecord<>(to, i % PARTITIONS, Data.bytes(String.valueOf(r.offset())), Data.bytes(n + ": " + new String(r.value(), StandardCharsets.UTF_8))));
        }
    }

    private void one(KafkaProducer<byte[], byte[]> p, String value) throws Exception {
        p.beginTransaction();
        List<Future<RecordMetadata>> acks = new ArrayList<>();
        for (int i = 0; i < PARTITIONS; i++) {
            acks.add(p.send(new ProducerRecord<>(to, i, Data.bytes("none"), Data.bytes(value))));
        }
        p.flush();
        for (var a : acks) {
            a.get();
        }
    }

    /** Begins a transaction, which another producer with the same transactional id then aborts. That one writes each partition's last record. */
    private void fence() throws Exception {
        one(producer, "fenced");
        aborted.put("fenced", PARTITIONS);
        try (var first = producer; var second = start()) {
            one(second, "end");
            second.commitTransaction();
            try {
                first.commitTransaction();
            } catch (ProducerFencedException e) {
                return;
            }
            throw new IllegalStateException("a producer that has been replaced commits");
        }
    }

    /** Reads the answers: those that are committed are there once each, and the others, whoever wants to see them. */
    private void compare(long answered) {
        Map<String, Integer> times = new HashMap<>();
        answers("read_committed").forEach(r -> times.merge(new String(r.key(), StandardCharsets.UTF_8), 1, Integer::sum));
        for (long i = 0; i < answered; i++) {
            Matrix.check(times.getOrDefault(String.valueOf(i), 0) == 1, "%s answers to record %d", times.get(String.valueOf(i)), i);
        }
        Matrix.check(times.size() == answered + 1 && times.get("none") == PARTITIONS, "%d records are answered, there are answers to %d", answered, times.size() - 1);
        Map<String, Integer> of = new HashMap<>();
        answers("read_uncommitted").forEach(r -> of.merge(new String(r.value(), StandardCharsets.UTF_8).split(":")[0], 1, Integer::sum));
        aborted.forEach((n, want) -> Matrix.check(want.equals(of.get(n)), "a reader of all records finds %s of the %d of transaction %s, which was aborted", of.get(n), want, n));
    }

    /** The records of all partitions, up to the last one of each. */
    private List<ConsumerRecord<byte[], byte[]>> answers(String isolation) {
        List<ConsumerRecord<byte[], byte[]>> out = new ArrayList<>();
        List<TopicPartition> tps = new ArrayList<>();
        for (int i = 0; i < PARTITIONS; i++) {
            tps.add(new TopicPartition(to, i));
        }
        try (var c = Data.consumer(m, Map.of("isolation.level", isolation))) {
            c.assign(tps);
            c.seekToBeginning(tps);
            for (int ended = 0; ended < PARTITIONS;) {
                Matrix.check(m.inTime(), "%d answers were read in time", out.size());
                for (var r : Data.poll(c, 500)) {
                    out.add(r);
                    ended += new String(r.value(), StandardCharsets.UTF_8).equals("end") ? 1 : 0;
                }
            }
        }
        return out;
    }
}
