package conformance

import "time"

// waits are the times that a script leaves a broker for work that it finishes after its response. They are set only
// while Kafka's responses are recorded. They are zero for Chronik, which must give the same responses at once.
type waits struct {
	propagation time.Duration // until a change, such as that of a group config, has taken effect
	newTopic    time.Duration // until the group coordinator knows a new topic
	assignment  time.Duration // until the coordinator may compute the next assignment, which Kafka does once a second
	regex       time.Duration // until the coordinator has found the topics that match a regular expression

	emptyFetch   time.Duration // the maximum wait of a ShareFetch that expects no records
	invalidFetch time.Duration // the maximum wait of a ShareFetch with a mistake, which the broker may not reject
}

// kafkaWaits are the waits with which the responses in testdata are recorded.
var kafkaWaits = waits{
	propagation:  300 * time.Millisecond,
	newTopic:     time.Second,
	assignment:   1500 * time.Millisecond,
	regex:        3 * time.Second,
	emptyFetch:   100 * time.Millisecond,
	invalidFetch: 1500 * time.Millisecond,
}
