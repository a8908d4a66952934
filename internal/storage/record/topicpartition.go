package record

// TopicPartition names a partition, for example as the key of a map. A deleted topic's name can be
// given again, so stored state needs the topic's id as well.
type TopicPartition struct {
	Topic     string
	Partition int32
}
