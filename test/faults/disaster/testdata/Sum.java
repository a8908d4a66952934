import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;

/** Sum BROKERS STATE-DIR adds up each key's values in "words" into "sums", exactly once and through a repartition, until its input ends. */
public class Sum {
    public static void main(String[] args) throws Exception {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("words")
            .groupBy((word, n) -> word)
            .reduce((a, b) -> Long.toString(Long.parseLong(a) + Long.parseLong(b)))
            .toStream()
            .to("sums");
        var config = new StreamsConfig(Map.of("application.id", "sum", "bootstrap.servers", args[0], "state.dir", args[1],
            "processing.guarantee", "exactly_once_v2", "transaction.timeout.ms", 30_000, "session.timeout.ms", 10_000,
            "repartition.purge.interval.ms", 1000,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        try (var streams = new KafkaStreams(builder.build(), config)) {
            streams.start();
            System.in.read();
        }
    }
}
