import java.io.FileReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes records until it has re-authenticated a number of times, and reads them in a group. Arguments: properties, topic, number. */
public class RoundTrip {
    public static void main(String[] args) throws Exception {
        Properties properties = new Properties();
        properties.load(new FileReader(args[0]));
        String topic = args[1];

        int written = 0;
        try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
            do {
                producer.send(new ProducerRecord<>(topic, "from Java")).get();
                written++;
                Thread.sleep(200);
            } while (total(producer, "successful-reauthentication-total") < Integer.parseInt(args[2]));
        }

        properties.put("group.id", topic);
        properties.put("auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            for (int read = 0; read < written; ) {
                read += consumer.poll(Duration.ofSeconds(1)).count();
            }
        }
    }

    private static double total(KafkaProducer<?, ?> producer, String name) {
        return producer.metrics().values().stream().filter(m -> m.metricName().name().equals(name))
            .mapToDouble(m -> (double) m.metricValue()).sum();
    }
}
