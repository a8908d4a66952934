package diagnose

import (
	"cmp"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// lateMirror is the lag at which a mirror topic is reported as a fault.
const lateMirror = 5 * time.Minute

// LinkFindings returns what an operator should know about the link.
func LinkFindings(l client.Link) []Finding {
	j := &checker{}
	checkLink(l, j)
	for _, note := range l.Notes {
		j.note(suggestion{}, "%s", note)
	}
	return j.found
}

func checkLink(l client.Link, j *checker) {
	for _, p := range l.Problems {
		j.bad(suggestion{}, "link %s: %s", l.Name, p)
	}
	var failed, late, missed []adminapi.MirrorStatus
	for _, m := range l.Mirrors {
		switch {
		case !m.ReadOnly():
		case m.Failure != "":
			failed = append(failed, m)
		case client.LagTime(m.Progress) >= lateMirror && !l.Paused:
			late = append(late, m)
		case m.Missed > 0:
			missed = append(missed, m)
		}
	}
	which := func(all []adminapi.MirrorStatus) string {
		if len(all) > 1 {
			return fmt.Sprintf("link %s: the mirror %s, like %d more,", l.Name, all[0].Name, len(all)-1)
		}
		return fmt.Sprintf("link %s: the mirror %s", l.Name, all[0].Name)
	}
	if len(failed) > 0 {
		j.bad(suggestion{advice: "Its records stay readable. Delete the topic to mirror it again, or keep it with chronik " +
			"link promote --force."}, "%s has failed: %s", which(failed), failed[0].Failure)
	}
	if len(late) > 0 {
		j.bad(suggestion{advice: cmp.Or(late[0].Waits,
			"Lag is expected during the initial copy. Otherwise check the network and the link's rate limit.")},
			"%s lags by %v", which(late), client.LagTime(late[0].Progress))
	}
	if len(missed) > 0 {
		j.note(suggestion{}, "%s has missed %d offsets, which the source deleted before they were copied", which(missed), missed[0].Missed)
	}
}
