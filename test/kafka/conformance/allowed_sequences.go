package conformance

import (
	"slices"
	"strings"
)

// sequenceAllowance is an intended difference in the answer to a step of a sequence. The steps
// after such a step are not compared. If the difference no longer occurs, the test fails, unless
// its reason is byChance.
type sequenceAllowance struct {
	kind        string
	sequences   []string // their names; none for every sequence
	kafka, ours string   // a part of each answer
	reason      string
}

func (a *sequenceAllowance) covers(kind, name, kafka, ours string) bool {
	return a.kind == kind && (len(a.sequences) == 0 || slices.Contains(a.sequences, name)) && strings.Contains(kafka, a.kafka) && strings.Contains(ours, a.ours)
}

const byChance = "Kafka gives either answer by chance, and may give the same one in both plays of a recording."

var allowedSequences = []sequenceAllowance{
	{kind: "transactions", sequences: []string{"25", "75"}, kafka: "INVALID_PRODUCER_EPOCH",
		reason: "In Kafka a fenced producer that calls InitProducerId aborts the transaction of the one " +
			"that has replaced it. In Chronik it is refused, and nothing else happens."},
	{kind: "classic-groups", kafka: "waits", ours: "UNKNOWN_MEMBER_ID",
		reason: "A member leaves while its sync waits. Kafka never answers the sync."},
	{kind: "consumer-groups", kafka: "UNRELEASED_INSTANCE_ID", ours: "epoch",
		reason: "A static member repeats its join because the answer was lost. Kafka refuses it until its session ends."},
	{kind: "consumer-groups", sequences: []string{"98"}, kafka: "0 partitions", ours: "1 partitions",
		reason: "A third member joins, and one of six partitions is free. Which of the three gets it is a matter of taste."},
	{kind: "mixed-groups", kafka: "ILLEGAL_GENERATION", ours: "REBALANCE_IN_PROGRESS",
		reason: "The last consumer has left the group. A classic member that is told ILLEGAL_GENERATION loses its partitions before it can commit."},
	{kind: "mixed-groups", kafka: "GROUP_ID_NOT_FOUND", ours: "UNKNOWN_MEMBER_ID",
		reason: "The member was removed, and the group has changed its protocol since. Clients join again after the second error."},
	{kind: "mixed-groups", sequences: []string{"9"}, kafka: "0 partitions", ours: "3 partitions",
		reason: "A consumer joins while classic members wait for a new assignment. They have given up the one before, so Chronik does not wait for them."},
	{kind: "mixed-groups", sequences: []string{"29", "75"}, kafka: "UNKNOWN_MEMBER_ID", ours: "REBALANCE_IN_PROGRESS",
		reason: "The group has changed its protocol. In Chronik its classic members then have their whole rebalance timeout again to join."},
	{kind: "mixed-groups", sequences: []string{"41"}, kafka: "Empty", ours: "GROUP_ID_NOT_FOUND",
		reason: "A client has forgotten its member id and joined as a new member. " +
			"Kafka removes the old one by a timer from before the group changed its protocol twice, " +
			"Chronik when the session ends."},
	{kind: "mixed-groups", sequences: []string{"56"}, kafka: "0 partitions", ours: "REBALANCE_IN_PROGRESS",
		reason: "A member was removed. Chronik computes the next assignment at once, " +
			"and Kafka at the next heartbeat of a consumer, so that classic members hear of it later."},
	{kind: "mixed-groups", sequences: []string{"86"}, kafka: "1 partitions", ours: "0 partitions",
		reason: "A classic member has not given up a partition yet. Kafka forgets this when the group " +
			"changes its protocol, and assigns the partition to another member as well."},
	{kind: "mixed-groups", sequences: []string{"6", "74"}, kafka: "epoch 1,", ours: "epoch",
		reason: "All members have left, and one joins again. Kafka begins with the first epochs again, Chronik goes on with later ones."},
	{kind: "mixed-groups", sequences: []string{"24"}, kafka: "0 partitions", ours: "1 partitions",
		reason: "Four members share six partitions. Which of them have two is a matter of taste."},
	{kind: "mixed-groups", sequences: []string{"12", "19", "48", "97"}, kafka: "1 partitions", ours: "0 partitions", reason: byChance},
	{kind: "mixed-groups", sequences: []string{"26"}, kafka: "epoch 5, ", ours: "epoch 5, ", reason: byChance},
	{kind: "mixed-groups", sequences: []string{"36"}, kafka: "epoch 4, 3 partitions", ours: "epoch 4, 2 partitions", reason: byChance},
}
