package adapter;

import static adapter.Stubs.UNKNOWN;

import java.io.IOException;
import java.util.Map;
import java.util.Optional;
import kafka.cluster.Partition;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import org.mockito.invocation.InvocationOnMock;

/** The stubs of a broker's replica manager and log manager, and of their partitions and logs. */
record ReplicaManagerStub(Cluster cluster, Node node) {
    /** Returns the stub for a call that asks for either manager. */
    Object resultOf(InvocationOnMock call) {
        return Stubs.resultOf(cluster.context, call, this::answer);
    }

    private Object answer(String method, InvocationOnMock call) throws IOException {
        return switch (method) {
            case "metadataCache" -> new MetadataCacheStub(cluster, node).create();
            case "logManager" -> resultOf(call);
            case "onlinePartition" -> replica(call.getArgument(0)).map(state -> partition(call.getArgument(0), state));
            case "localLog", "getLog" -> localLog(call.getArgument(0));
            case "localLogOrException" -> localLog(call.getArgument(0)).orElseThrow();
            default -> UNKNOWN;
        };
    }

    /** Returns the state of a partition if this node is up and has a replica of it. */
    private Optional<MetadataResponsePartition> replica(TopicPartition partition) throws IOException {
        return node.partition(partition.topic(), partition.partition())
            .filter(state -> node.isAlive() && state.replicaNodes().contains(node.id));
    }

    private Optional<UnifiedLog> localLog(TopicPartition partition) throws IOException {
        return replica(partition).map(state -> log(partition));
    }

    private Partition partition(TopicPartition partition, MetadataResponsePartition state) {
        boolean leader = state.leaderId() == node.id;
        return Stubs.of(cluster.context, Partition.class, (method, call) -> switch (method) {
            case "getLeaderEpoch" -> state.leaderEpoch();
            case "isLeader" -> leader;
            case "leaderReplicaIdOpt" -> Optional.of(state.leaderId());
            case "leaderIdIfLocal" -> leader ? Optional.of(node.id) : Optional.empty();
            case "leaderLogIfLocal" -> leader ? Optional.of(log(partition)) : Optional.empty();
            default -> UNKNOWN;
        });
    }

    /** The leader answers for the log of every replica, so a test can't see that a follower lags. */
    private UnifiedLog log(TopicPartition partition) {
        return Stubs.of(cluster.context, UnifiedLog.class, (method, call) -> switch (method) {
            case "logStartOffset" -> offset(partition, OffsetSpec.earliest());
            case "logEndOffset", "highWatermark" -> offset(partition, OffsetSpec.latest());
            case "config" -> new LogConfig(cluster.configs(ConfigResource.Type.TOPIC, partition.topic(), true));
            default -> UNKNOWN;
        });
    }

    private long offset(TopicPartition partition, OffsetSpec spec) throws Exception {
        return cluster.admin().listOffsets(Map.of(partition, spec)).partitionResult(partition).get().offset();
    }
}
