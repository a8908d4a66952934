package broker

// itemBytes is the approximate memory of a member, a topic or an entry of a list in an answer,
// without its strings.
const itemBytes = 100

// lenOf returns the length of a string that may be null.
func lenOf(s *string) int {
	if s == nil {
		return 0
	}
	return len(*s)
}

// MemoryPressure says whether requests wait for memory that answers hold. internal/kafka/server then
// disconnects clients that do not read their answers.
func (b *Broker) MemoryPressure() bool {
	return b.fetchHeld.Waiting() > 0 || b.env.Answers.Waiting() > 0
}
