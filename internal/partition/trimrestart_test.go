package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
)

// A trim has passed an aborted transaction, and is in no checkpoint yet. After a crash the follower
// serves the older log start until it has applied the trim again. So neither the scrubber nor a
// repair may have dropped the transaction's marker meanwhile.
func TestAMarkerStaysUntilItsTrimIsInACheckpoint(t *testing.T) {
	for _, how := range []string{"scrubber", "repair"} {
		c, _ := newTransactional(t, 3)
		c.sendTxn(batchSpec{producer: 5, value: "aborted"})
		c.flow()
		c.fillAll(2)
		f := c.nodes[1]
		for len(f.p.current().Bases(0, f.p.HighWatermark())) < 2 {
			c.fillAll(1)
		}
		marker, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1})
		if err != nil {
			t.Fatal(err)
		}
		c.fillAll(60)
		c.advance(10 * time.Second)
		f.holdCP = true
		f.startsAt(marker + 1)
		if how == "repair" {
			f.damageAt(marker + 1)
		} else {
			name, at := f.position(marker)
			if err := f.fs.FlipBit(name, at+record.BatchOverhead+3, 3); err != nil {
				t.Fatal(err)
			}
			f.scrub()
		}
		c.advance(10 * time.Second)
		f.holdCP = false
		f.crash(0, true)
		res, err := f.p.Fetch(FetchRequest{MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true, Follower: true})
		if len(res.Records) > 0 && len(res.Aborted) == 0 {
			t.Errorf("%s: the aborted record is served as committed; %v", how, err)
		}
		f.apply()
		c.advance(10 * time.Second)
		if d := f.p.Damage(); len(d) > 0 {
			t.Errorf("%s: still damaged: %+v", how, d)
		}
	}
}
