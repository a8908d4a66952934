package diagnose

import (
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

// reportedSkew is the clock skew from which the status has a note.
const reportedSkew = 5 * time.Second

// checkClocks reports clock skew and postponed deletion. The latter is only a note, because it also
// follows every downtime of more than a day.
func (o *Overview) checkClocks(j *checker) {
	for _, c := range o.health.Clocks {
		problem, advice := describeSkew(c, o.health.Node)
		switch {
		case c.Wrong:
			j.bad(suggestion{advice: advice, step: ShowNodes}, "%s", problem)
		case wholeSeconds(c.SkewMillis) >= reportedSkew:
			j.note(suggestion{advice: advice, step: ShowNodes}, "%s", problem)
		}
		if c.PostponedMillis > 0 {
			advice := fmt.Sprintf("If the clock is wrong, set it now: deletion by age and offset expiry resume in %v. The broker config %s sets that delay.",
				wholeSeconds(c.PostponedMillis), config.ClockJumpDelay)
			j.note(suggestion{advice: advice, step: ShowNodes}, "the clock of node %d has jumped ahead by more than a day, or the node was down that long", c.Node)
		}
	}
}

// describeSkew describes a node's clock skew. observer is the id of the node that measured it.
func describeSkew(c adminapi.Clock, observer int32) (problem, advice string) {
	direction := "ahead of"
	if c.SkewMillis < 0 {
		direction = "behind"
	}
	problem = fmt.Sprintf("clock skew: node %d is %v %s", c.Node, wholeSeconds(c.SkewMillis), direction)
	if c.Confirmed {
		return problem + " the cluster's time", "Synchronize its machine's clock, for example with chrony or systemd-timesyncd."
	}
	return fmt.Sprintf("%s node %d", problem, observer),
		"No majority shows which is right. Synchronize both machines' clocks, for example with chrony or systemd-timesyncd."
}

func wholeSeconds(millis int64) time.Duration {
	return (time.Duration(millis) * time.Millisecond).Abs().Round(time.Second)
}
