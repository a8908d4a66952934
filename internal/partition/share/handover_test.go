package share

import (
	"testing"
	"time"
)

func TestOnlyPortableLocksOfAnUnorderedGroupAreHandedOver(t *testing.T) {
	var s State
	s.Apply(&Op{Kind: Reset, Group: "g", Stamp: Stamp{1, 1, 1}})
	lead := func() *Queue {
		q, err := NewQueue(&s, "g")
		if err != nil {
			t.Fatal(err)
		}
		q.Configure(Settings{LockDuration: time.Minute, DeliveryLimit: 5, MaxLocks: 10}, 0)
		return q
	}
	renewal := func(offset int64) []Ack { return []Ack{{offset, offset, []int8{Renew}}} }
	q := lead()
	q.Lock(&Acquisition{Member: "m", Via: 1, Most: 3}, 0, 3, 0, nil)
	for _, r := range []struct{ offset, via int64 }{{0, AnySession}, {0, 1}, {1, 1}} {
		if err := q.Acknowledge("m", r.via, renewal(r.offset), 0, &Tally{}); err != nil {
			t.Fatal(err)
		}
	}
	for change := range 2 {
		var sent Handover
		sent.Add(q, 0)
		received, err := DecodeHandover(sent.Encode())
		if err != nil || len(received.Groups) != 1 {
			t.Fatalf("leader change %d: %+v, %v", change, received, err)
		}
		q = lead()
		q.Inherit(&received.Groups[0], 0)
		if q.Locks() != 1 || !q.LockedBy("m", renewal(0)) {
			t.Fatalf("leader change %d: %d locks, want only that of offset 0", change, q.Locks())
		}
	}
}
