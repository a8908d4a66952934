package objformat

import (
	"reflect"
	"testing"
)

func TestAUsageAnswersAQuery(t *testing.T) {
	const loss, ofOther, ofNode = "t-0: objects are missing in x", "t-0-1: objects are missing in y", "node 2: it is away"
	for name, c := range map[string]struct{ got, want Usage }{
		"texts of 0.4.0": {
			Usage{Restoring: 1, Problems: []string{ofOther, ofNode, loss}},
			Usage{Restoring: 1, Problems: []string{ofNode, loss}, Losses: []string{loss}, Topic: "t"},
		},
		"fields, whatever the texts": {
			Usage{Problems: []string{loss, "gone"}, Losses: []string{"gone"}, Topic: "t"},
			Usage{Problems: []string{loss, "gone"}, Losses: []string{"gone"}, Topic: "t"},
		},
	} {
		if got := c.got.Answering(Query{Topic: "t"}); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestOtherProblemsDoNotCrowdOutALoss(t *testing.T) {
	var sum Usage
	for range 2 * maxProblems {
		sum.Add(Usage{Problems: []string{"slow"}})
	}
	sum.Add(Usage{Problems: []string{"gone"}, Losses: []string{"gone"}})
	if len(sum.Problems) != maxProblems || len(sum.Losses) != 1 {
		t.Errorf("%+v", sum)
	}
}
