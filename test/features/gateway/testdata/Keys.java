import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.Arrays;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Writes each key as it is, and as Jackson spells it. Arguments: a broker, and keys. */
public final class Keys {
    public static void main(String[] args) throws Exception {
        var bytes = new ByteArraySerializer();
        var json = new ObjectMapper();
        try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", args[0]), bytes, bytes)) {
            for (String key : Arrays.copyOfRange(args, 1, args.length)) {
                producer.send(new ProducerRecord<>("binary", key.getBytes("UTF-8"), new byte[0])).get();
                producer.send(new ProducerRecord<>("json", json.writeValueAsBytes(key), new byte[0])).get();
            }
        }
    }
}
