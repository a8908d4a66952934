import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Records sent with the client's own settings and without times, as a short program does: all are found by reading and by time. Versions before 3.0
 * are not idempotent by default and wait for the leader alone.
 */
final class Defaults {
    private static final int TOTAL = 1000;

    private final Matrix m;

    Defaults(Matrix m) {
        this.m = m;
    }

    String run() throws Exception {
        TopicPartition tp = new TopicPartition(m.topic("defaults"), 0);
        m.create(tp.topic(), 1);
        long began = System.currentTimeMillis();
        send(tp.topic());
        Set<String> seen = new HashSet<>();
        try (var c = Data.consumer(m, Map.of())) {
            c.assign(List.of(tp));
            c.seekToBeginning(List.of(tp));
            while (seen.size() < TOTAL) {
                Matrix.check(m.inTime(), "%d of %d records were read in time", seen.size(), TOTAL);
                for (var got : Data.poll(c, 500)) {
                    Matrix.check(got.timestamp() >= began && got.timestamp() <= System.currentTimeMillis(), "offset %d has the time %d, sent from %d on", got.offset(), got.timestamp(), began);
                    seen.add(new String(got.value()));
                }
            }
        }
        long first = m.admin.listOffsets(Map.of(tp, OffsetSpec.forTimestamp(began - 3_600_000))).all().get().get(tp).offset();
        Matrix.check(first == 0, "the first record of the last hour has offset %d", first);
        return "";
    }

    private void send(String topic) throws Exception {
        Properties p = new Properties();
        p.put("bootstrap.servers", m.bootstrap);
        List<Future<RecordMetadata>> acks = new ArrayList<>();
        try (var producer = new KafkaProducer<>(p, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (int i = 0; i < TOTAL; i++) {
                acks.add(producer.send(new ProducerRecord<>(topic, Data.bytes("plain " + i))));
            }
            for (var a : acks) {
                a.get();
            }
        }
    }
}
