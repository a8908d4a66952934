package diagnose

// largest returns the topic that takes the most of a node's disk, empty if the node has none.
// Internal and hidden topics are left out.
func (o *Overview) largest(node int32) (topic string) {
	var most int64
	for _, held := range o.held[node] {
		var bytes int64
		for _, p := range held.Partitions {
			bytes += p.Size
		}
		if t := o.topic(held.Topic); t != nil && !t.IsInternal && bytes > most {
			topic = held.Topic
			most = bytes
		}
	}
	return topic
}
