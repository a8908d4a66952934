package metadata

// BalancerHistory is the key under which a node's placement.NodeHistory is stored, as JSON, in that node's broker
// configs. No node describes it to clients. A node's configs end with its removal, and are neither restored from a
// backup nor copied to a standby, whose nodes are others.
const BalancerHistory = "balancer/history"
