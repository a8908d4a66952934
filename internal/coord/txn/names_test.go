package txn

import (
	"slices"
	"testing"
	"uuid"
)

// manyPartitions returns a transaction with 100,000 partitions of the topic t, which was created
// again, with other partitions in the transaction.
func manyPartitions() txnMetadata {
	f := txnMetadata{state: Ongoing}
	for i := range int32(100_000) {
		f.partitions = append(f.partitions, Partition{"t", uuid.UUID{byte(i % 2)}, i})
	}
	return f.withPartitions([]Partition{{Topic: "a", Index: -1}, {Topic: "u", Index: -1}}, 0)
}

func TestPartitionsAreVerifiedByName(t *testing.T) {
	f := manyPartitions()
	if !f.hasByName([]Partition{{"t", uuid.Max(), 99_999}, {Topic: "t"}, {Topic: "u", Index: -1}}) {
		t.Error("a partition of the transaction is not found")
	}
	for _, p := range []Partition{{Topic: "t", Index: -1}, {Topic: "t", Index: 100_000}, {Topic: "s"}, {Topic: "v"}} {
		if f.hasByName([]Partition{p}) {
			t.Errorf("%v is found", p)
		}
	}
}

// One request may verify many partitions, and the shard's lock is held meanwhile.
func BenchmarkVerifyingManyPartitions(b *testing.B) {
	f, asked := manyPartitions(), slices.Repeat([]Partition{{"t", uuid.Max(), 99_999}}, 30_000)
	for b.Loop() {
		if !f.hasByName(asked) {
			b.Fatal("a partition of the transaction is not found")
		}
	}
}
