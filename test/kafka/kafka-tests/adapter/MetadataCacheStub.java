package adapter;

import static adapter.Stubs.UNKNOWN;

import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;
import org.mockito.invocation.InvocationOnMock;

/** The stub of a broker's metadata cache. It answers with Metadata requests to that node. */
record MetadataCacheStub(Cluster cluster, Node node) {
    KRaftMetadataCache create() {
        return Stubs.of(cluster.context, KRaftMetadataCache.class, this::answer);
    }

    private Object answer(String method, InvocationOnMock call) throws Exception {
        return switch (method) {
            case "contains" -> contains(call.getArgument(0));
            case "numPartitions" -> node.topic(call.getArgument(0)).map(topic -> topic.partitions().size());
            case "getTopicId" -> node.topic(call.getArgument(0)).map(topic -> topic.topicId()).orElse(Uuid.ZERO_UUID);
            case "getAllTopics" -> node.topicIds().keySet();
            case "topicNamesToIds" -> node.topicIds();
            case "topicIdsToNames" -> topicNames();
            case "topicConfig" -> cluster.configs(ConfigResource.Type.TOPIC, call.getArgument(0), false);
            case "hasAliveBroker" -> aliveBrokers().contains(call.<Integer>getArgument(0));
            case "getAliveBrokerNodes" -> aliveBrokers().stream().map(id -> endpoint(id, call.getArgument(0))).toList();
            case "getLeaderAndIsr" -> partition(call).map(MetadataCacheStub::leaderAndIsr);
            case "getPartitionLeaderEndpoint" -> partition(call).map(p -> endpoint(p.leaderId(), call.getArgument(2)));
            case "getPartitionReplicaEndpoints" -> replicaEndpoints(call.getArgument(0), call.getArgument(1));
            default -> UNKNOWN;
        };
    }

    private boolean contains(Object topicOrPartition) throws IOException {
        if (topicOrPartition instanceof TopicPartition partition) {
            return node.partition(partition.topic(), partition.partition()).isPresent();
        }
        return node.topic((String) topicOrPartition).isPresent();
    }

    private Map<Uuid, String> topicNames() throws IOException {
        return node.topicIds().entrySet().stream().collect(Collectors.toMap(Map.Entry::getValue, Map.Entry::getKey));
    }

    private List<Integer> aliveBrokers() throws IOException {
        return node.metadata().brokers().stream().map(broker -> broker.nodeId()).toList();
    }

    /** Returns the partition that the first two arguments of a call name. */
    private Optional<MetadataResponsePartition> partition(InvocationOnMock call) throws IOException {
        return node.partition(call.getArgument(0), call.<Integer>getArgument(1));
    }

    private static LeaderAndIsr leaderAndIsr(MetadataResponsePartition partition) {
        return new LeaderAndIsr(partition.leaderId(), partition.leaderEpoch(), partition.isrNodes(),
            LeaderRecoveryState.RECOVERED, 0);
    }

    private Map<Integer, ?> replicaEndpoints(TopicPartition partition, ListenerName listener) throws IOException {
        return node.partition(partition.topic(), partition.partition()).stream()
            .flatMap(found -> found.replicaNodes().stream())
            .collect(Collectors.toMap(id -> id, id -> endpoint(id, listener)));
    }

    private org.apache.kafka.common.Node endpoint(int id, ListenerName listener) {
        if (id < 0) {
            return org.apache.kafka.common.Node.noNode();
        }
        return new org.apache.kafka.common.Node(id, "localhost", cluster.nodes.get(id).ports.get(listener.value()));
    }
}
