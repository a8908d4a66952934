package recovery

import (
	"reflect"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

func TestALogIsChosenOnlyWhenAllSurvivorsHaveReported(t *testing.T) {
	settles := []controller.RecoveryStep{{
		Group: testGroup, Replicas: []uint64{12},
		To: metadata.Recovery{Number: 1, Stage: metadata.Settling, Term: 5 + metadata.RecoveryGap},
	}}
	beginsEmpty := []controller.RecoveryStep{{
		Group: testGroup, Node: 9, To: metadata.Recovery{Number: 2, Stage: metadata.Choosing},
	}}
	log := holds(2, 5, 10, 100)
	for _, c := range []struct {
		name   string
		survey survey
		steps  []controller.RecoveryStep
		waits  string
	}{
		{"all have reported", surveyed(choosing, log), settles, ""},
		{"all are empty", surveyed(choosing), beginsEmpty, ""},
		{"one is down", surveyed(choosing, log, down(3)), nil, "t-0 on node 3: timeout. To give that replica up"},
		{"one is fenced", surveyed(choosing, log, fenced(1)), nil, "t-0 on node 1: fenced"},
		{"one is catching up", surveyed(choosing, log, copying(3)), nil, "has yet to give up catching up"},
	} {
		steps, waits := chooseLogs([]survey{c.survey})
		checkError(t, c.name, waits, c.waits)
		if !reflect.DeepEqual(steps, c.steps) {
			t.Errorf("%s: the steps are %+v, want %+v", c.name, steps, c.steps)
		}
	}
}

func TestAWaitingPartitionHoldsUpNoOther(t *testing.T) {
	steps, waits := chooseLogs([]survey{
		surveyed(choosing, copying(1)),
		surveyed(choosing, down(3)),
		surveyed(choosing, copying(1)),
		surveyed(choosing, holds(2, 5, 10, 100)),
	})
	checkError(t, "the reason that needs an operator is named", waits, "To give that replica up")
	if len(steps) != 1 {
		t.Errorf("the steps are %+v, want one", steps)
	}
}
