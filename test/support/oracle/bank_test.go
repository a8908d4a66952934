package oracle

import (
	"strings"
	"testing"
)

// The audit must find each kind of violation, and nothing else.
func TestTornTransfersAreFound(t *testing.T) {
	outcomes := map[string]transferOutcome{"0.0": transferCommitted, "0.1": transferAborted, "0.2": transferUncertain}
	for name, c := range map[string]struct {
		seen map[string][]int
		want string
	}{
		"sound":                {map[string][]int{"0.0": {-1, 1}}, ""},
		"uncertain and there":  {map[string][]int{"0.0": {1, -1}, "0.2": {-3, 3}}, ""},
		"half of a committed":  {map[string][]int{"0.0": {-1}}, "in part"},
		"half of an uncertain": {map[string][]int{"0.0": {-1, 1}, "0.2": {3}}, "in part"},
		"twice":                {map[string][]int{"0.0": {-1, 1, -1, 1}}, "more than once"},
		"aborted":              {map[string][]int{"0.0": {-1, 1}, "0.1": {-2, 2}}, "was aborted"},
		"lost":                 {nil, "is lost"},
		"of nobody":            {map[string][]int{"0.0": {-1, 1}, "x": {0}}, "nobody sent it"},
	} {
		t.Run(name, func(t *testing.T) {
			err := checkTransfers(outcomes, c.seen).Err()
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}
}
