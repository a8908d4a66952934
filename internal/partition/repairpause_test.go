package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
)

// A sound file comes into doubt while the repair of other damage pauses. Its records must be
// readable after one inspection, not only after the pause.
func TestAPausedRepairHoldsUpNoInspection(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	for i := range 200 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	c.flushAll()
	nd := c.leader
	nd.damageAt(5)
	c.advance(time.Second)
	name, _ := nd.position(100)
	nd.p.health.Suspect(segment.Lost{From: 100, To: 110, File: name, Reason: "a read has failed once"})
	c.advance(time.Second)
	if n := nd.readAll(); n != 1 {
		t.Errorf("%d offsets are unreadable, want 1: %+v", n, nd.p.Damage())
	}
}
