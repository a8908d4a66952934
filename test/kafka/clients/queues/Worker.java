import java.io.FileReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A member of a share group, as worker.go describes it. Arguments: a file with its login, brokers, group, topic. */
public final class Worker {
    public static void main(String[] args) throws Exception {
        Properties p = new Properties();
        p.load(new FileReader(args[0]));
        p.put("bootstrap.servers", args[1]);
        p.put("group.id", args[2]);
        p.put("share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[3]));
            while (true) {
                for (var job : consumer.poll(Duration.ofSeconds(1))) {
                    String kind = job.value().split(" ")[0];
                    if (kind.equals("poison") || kind.equals("retry") && job.deliveryCount().get() == 1) {
                        consumer.acknowledge(job, AcknowledgeType.RELEASE);
                    } else if (kind.equals("reject")) {
                        consumer.acknowledge(job, AcknowledgeType.REJECT);
                    } else {
                        System.out.println(job.value());
                        consumer.acknowledge(job, AcknowledgeType.ACCEPT);
                    }
                }
            }
        }
    }
}
