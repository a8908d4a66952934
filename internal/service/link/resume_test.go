package link

import (
	"testing"
)

func TestASourceWithAnotherLastBatchHasDiverged(t *testing.T) {
	const diverged = "permanent: its batch at offset 9 is not the mirror's"
	at := func(base int64, deadLetterTopic string) batch {
		b, err := firstBatch(batchAt(t, base, 1, deadLetterTopic))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	otherProducer := at(7, "abc")
	otherProducer.ProducerID = 5
	for _, c := range []struct {
		name         string
		theirs, ours batch
		refusal      string
	}{
		{"the same", at(7, "abc"), at(7, "abc"), ""},
		{"compacted at the source", at(7, "a.c"), at(7, "abc"), ""},
		{"compacted here", at(7, "abc"), at(7, "a.c"), ""},
		{"another record", at(7, "axc"), at(7, "abc"), diverged},
		{"a longer batch", at(7, "abcd"), at(7, "abc"), diverged},
		{"another producer", otherProducer, at(7, "abc"), diverged},
	} {
		checkError(t, c.name, checkSameBatch(c.theirs, c.ours, 10), c.refusal)
	}
}

func TestANewConnectionComparesTheLastBatchAgain(t *testing.T) {
	for _, c := range []struct {
		name          string
		dialed        int
		resumed       bool
		void, rereads bool
	}{
		{"the same connection", 1, true, false, false},
		{"a new connection", 2, true, true, true},
		{"a new one, on which the request did not rely", 2, false, false, true},
	} {
		cur := cursorAt10()
		cur.resumed = c.resumed
		f := &fetcher{source: &source{dialed: c.dialed}, dialed: 1, cursors: []*cursor{cur}}
		if void := f.checkConnection(f.cursors); void != c.void || cur.rereads() != c.rereads {
			t.Errorf("%s: void %t and rereads %t, want %t and %t", c.name, void, cur.rereads(), c.void, c.rereads)
		}
	}
}
