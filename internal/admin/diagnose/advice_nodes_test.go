package diagnose

import (
	"strings"
	"testing"
)

func TestNoDrainIsAdvisedWithoutAMajority(t *testing.T) {
	// The leader of the metadata has not noticed the loss yet, and still lists the voters.
	o := &Overview{nodes: []*Node{{ID: 1, Up: true}, {ID: 2}, {ID: 3}}, quorum: []int32{1, 2, 3}}
	var j checker
	o.checkDown(&j, o.census(-1), o.nodes[1])

	if f := j.found[0]; len(f.Action) > 0 || !strings.Contains(f.Advice, "needs this node's data") {
		t.Errorf("the advice is: %s", f.Do)
	}
}
