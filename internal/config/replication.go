package config

import (
	"fmt"
	"strconv"
	"strings"
)

// This file handles a replication factor of 2. In Kafka such a partition survives the loss of a broker. A Raft group of
// two needs both of its replicas.

// internalFactors are the broker configs that set the replication factors of internal topics.
var internalFactors = []string{"offsets.topic.replication.factor", "transaction.state.log.replication.factor"}

// TwoReplicas is the clause with which warnings explain a replication factor of 2.
const TwoReplicas = "a partition with two replicas is unavailable while either node is down, unlike in Kafka"

// InternalReplication returns how many replicas an internal topic with a configured factor gets in a cluster with so
// many nodes.
func InternalReplication(configured, nodes int) int {
	if configured == 2 {
		configured = 3
	}
	return min(configured, nodes)
}

// ReplicationCaveat returns a warning about a topic's replication factor, or "" if the factor means the same as in Kafka.
func ReplicationCaveat(topic string, factor int) string {
	if factor != 2 {
		return ""
	}
	return TwoReplicas + "; with three nodes, raise the replication factor: " + raiseCommand(topic)
}

func raiseCommand(topic string) string {
	return fmt.Sprintf("chronik reassign plan %s -r 3 | chronik reassign start --plan - --wait", topic)
}

// replicationNotes returns a warning for each of a node's settings that asks for two replicas.
func replicationNotes(n *Node) (lines []string) {
	if n.ReplicationFactor == 2 {
		lines = append(lines, "--replication-factor (default.replication.factor) is 2, and "+TwoReplicas+
			": with three nodes, set it to 3, and raise it for existing topics: "+raiseCommand("TOPIC"))
	}
	for _, name := range internalFactors {
		if factor, _ := strconv.Atoi(strings.TrimSpace(n.Kafka[name])); factor == 2 {
			lines = append(lines, name+"=2 counts as 3, because "+TwoReplicas+
				": the cluster adds the third replica by itself once it has three nodes")
		}
	}
	return lines
}
