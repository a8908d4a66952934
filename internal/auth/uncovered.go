package auth

// ServersTopic reports whether a topic is one that the server creates for itself. Such a topic holds the data of all
// groups, transactions or schema subjects, regardless of their ACLs.
func ServersTopic(name string) bool {
	switch name {
	case "__consumer_offsets", "__transaction_state", "_schemas":
		return true
	}
	return false
}

// openOperations returns what everyone may do under Policy.AllowUncovered to a resource that no ACL
// covers. Kafka allows everything. Here an operation that reaches the data of other resources needs an
// ACL, because it would bypass their ACLs: Alter on the cluster restores any topic under a new name,
// AlterConfigs sets the retention of all topics, and ClusterAction ends any transaction.
func openOperations(kind ResourceType, name string) Operations {
	switch {
	case kind == Cluster:
		return allOperations &^ setOf(Alter, AlterConfigs, ClusterAction)
	case kind == Topic && ServersTopic(name):
		return setOf(Describe, DescribeConfigs)
	}
	return allOperations
}

// Open says whether everyone may read a topic, or join a group, for the lack of ACLs (AllowUncovered).
func (p *Policy) Open(kind ResourceType, name string) bool {
	covered := false
	p.ACLs.each(kind, name, func(rules) { covered = true })
	return p.AllowUncovered && !covered && openOperations(kind, name).Has(Read)
}
