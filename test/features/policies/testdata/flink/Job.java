import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.JobManagerOptions;
import org.apache.flink.configuration.RestOptions;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Writes the numbers from 0 on to a topic with Flink's exactly-once sink, fails twice, and stops with a savepoint. It
 * prints how many numbers it has written. The arguments are a file with the producer's properties, the topic, the
 * strategy that names transactions, and a directory.
 */
public class Job {
    // The MiniCluster runs in this JVM, so all tasks share these fields.
    static volatile long emitted;
    static volatile long completedCheckpoint;
    static final CompletableFuture<Void> recovered = new CompletableFuture<>();

    public static void main(String[] args) {
        try {
            run(Path.of(args[0]), args[1], TransactionNamingStrategy.valueOf(args[2]), Path.of(args[3]));
        } catch (Exception e) {
            e.printStackTrace();
            System.exit(1);
        }

        System.out.println(emitted);
        System.exit(0); // The MiniCluster's threads would keep the JVM alive.
    }

    static void run(Path login, String topic, TransactionNamingStrategy naming, Path dir) throws Exception {
        var producer = new Properties();
        try (var reader = Files.newBufferedReader(login)) {
            producer.load(reader);
        }
        producer.put("transaction.timeout.ms", "900000"); // Flink's default exceeds transaction.max.timeout.ms.

        var serializer = KafkaRecordSerializationSchema.builder()
            .setTopic(topic)
            .setValueSerializationSchema(new SimpleStringSchema())
            .build();
        var sink = KafkaSink.<String>builder()
            .setKafkaProducerConfig(producer)
            .setRecordSerializer(serializer)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(topic)
            .setTransactionNamingStrategy(naming)
            .build();
        var numbers = new DataGeneratorSource<Long>(
            number -> number, Long.MAX_VALUE, RateLimiterStrategy.perSecond(50), Types.LONG);

        var env = StreamExecutionEnvironment.createLocalEnvironment(2, configuration());
        env.enableCheckpointing(500);
        env.fromSource(numbers, WatermarkStrategy.noWatermarks(), "numbers").setParallelism(1)
            .map(new Progress()).setParallelism(1)
            .map(new Failures())
            .sinkTo(sink);

        var job = env.executeAsync();
        CompletableFuture.anyOf(recovered, job.getJobExecutionResult()).get();
        job.stopWithSavepoint(false, dir.toUri().toString(), SavepointFormatType.CANONICAL).get();
    }

    static Configuration configuration() {
        return new Configuration()
            .set(RestOptions.BIND_ADDRESS, "127.0.0.1")
            .set(JobManagerOptions.BIND_HOST, "127.0.0.1")
            .set(RestartStrategyOptions.RESTART_STRATEGY, "fixed-delay")
            .set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_ATTEMPTS, 2) // Any other failure ends the job.
            .set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_DELAY, Duration.ZERO);
    }

    /** Runs in the source's task, so it learns of a checkpoint while the sink's task is blocked. */
    static class Progress implements MapFunction<Long, String>, CheckpointListener {
        @Override
        public String map(Long number) {
            emitted = number + 1;
            return number.toString();
        }

        @Override
        public void notifyCheckpointComplete(long id) {
            completedCheckpoint = id;
        }
    }

    /** Runs in the sink's tasks, and makes the first of them fail on each side of a checkpoint's completion. */
    static class Failures extends RichMapFunction<String, String> implements CheckpointedFunction, CheckpointListener {
        long snapshot;  // the last checkpoint that this task has taken, if its transaction has records
        long notified;  // the last checkpoint whose transaction this task has committed
        int commits;
        boolean written; // since the last snapshot

        /** Reports whether this is the first task in an attempt, and has committed some transactions in it. */
        boolean isDue(int attempt) {
            var task = getRuntimeContext().getTaskInfo();
            return task.getIndexOfThisSubtask() == 0 && task.getAttemptNumber() == attempt && commits >= 2;
        }

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            if (!written) {
                return;
            }
            if (isDue(0)) {
                throw new IllegalStateException("planned failure: the flushed records must be aborted");
            }

            snapshot = context.getCheckpointId();
            written = false;
        }

        @Override
        public String map(String value) throws InterruptedException {
            if (isDue(1) && snapshot > notified) {
                while (completedCheckpoint < snapshot) {
                    Thread.sleep(10);
                }
                throw new IllegalStateException("planned failure: the next attempt must commit this one's transaction");
            }

            written = true;
            return value;
        }

        @Override
        public void notifyCheckpointComplete(long id) {
            if (snapshot > notified) {
                commits++;
            }
            notified = id;

            if (isDue(2)) {
                recovered.complete(null);
            }
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {}
    }
}
