package coord

import "testing"

// kafka has the result of Kafka's Utils.abs(id.hashCode()) % 50, and earlier that of the rule of an
// earlier version. The hash of "polygenelubricants" is the least int32, which has no absolute
// value. U+1F600 has two UTF-16 code units.
func TestIDsBelongToThePartitionsThatKafkaHasThemIn(t *testing.T) {
	for _, c := range []struct {
		id             string
		kafka, earlier int32
	}{
		{"hello", 22, 22}, {"checkout", 18, 18}, {"\U0001F600", 49, 49}, {"polygenelubricants", 0, 0},
		{"inventory-service", 14, 34}, {"my-group", 12, 36}, {"fraud-detection", 44, 4}, {"café-orders", 23, 25}, {"analytics-\U0001F680", 10, 38},
	} {
		if got := PartitionOf(c.id, 50); got != c.kafka {
			t.Errorf("%s: %d, Kafka has it in %d", c.id, got, c.kafka)
		}
		if got := EarlierPartitionOf(c.id, 50); got != c.earlier {
			t.Errorf("%s: %d, earlier versions had it in %d", c.id, got, c.earlier)
		}
	}
}
