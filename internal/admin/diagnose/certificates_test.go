package diagnose

import (
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

func TestOnlyAnotherNodesPeerCertificateBlocksARestart(t *testing.T) {
	for _, c := range []struct {
		listener string
		stopped  int32
		blocks   bool
	}{{"", -1, true}, {"", 1, true}, {"", 2, false}, {"SSL", -1, false}, {"SSL", 1, false}} {
		o := &Overview{nodes: []*Node{{ID: 1, Up: true}, {ID: 2, Up: true}, {ID: 3, Up: true}}}
		o.health.Expired = []adminapi.ExpiredCertificate{{Node: 2, Listener: c.listener}}
		o.addExpiries()

		reason, remarks, err := o.Stoppable(c.stopped)
		if err != nil || (reason != "") != c.blocks || (len(remarks) == 0) != c.blocks {
			t.Errorf("%+v: %q, %q, %v", c, reason, remarks, err)
		}
	}
}
