import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.processor.StateRestoreListener;

/** Count BROKERS STATE-DIR N counts the values of "words" into "counts", exactly once, until a count reaches N. */
public class Count {
    public static void main(String[] args) throws Exception {
        var done = new CountDownLatch(1);
        var restored = new AtomicLong();
        var builder = new StreamsBuilder();
        builder.<String, String>stream("words").groupBy((key, word) -> word).count().toStream().mapValues(n -> n.toString()).peek((word, n) -> {
            if (n.equals(args[2])) {
                done.countDown();
            }
        }).to("counts");
        var config = new StreamsConfig(Map.of("application.id", "count", "bootstrap.servers", args[0], "state.dir", args[1],
            "processing.guarantee", "exactly_once_v2", "transaction.timeout.ms", 100_000, "statestore.cache.max.bytes", 0,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        try (var streams = new KafkaStreams(builder.build(), config)) {
            streams.setGlobalStateRestoreListener(new StateRestoreListener() {
                public void onRestoreStart(TopicPartition p, String store, long from, long to) {}
                public void onBatchRestored(TopicPartition p, String store, long end, long n) {}
                public void onRestoreEnd(TopicPartition p, String store, long n) {
                    restored.addAndGet(n);
                }
            });
            streams.start();
            done.await();
        }
        System.out.println("restored " + restored + " records");
    }
}
