package change

import (
	"fmt"
	"strings"
	"testing"
)

// kafka-reassign-partitions 4.4 accepts and rejects the same entries.
func TestAnIncompleteOrAmbiguousPlanIsRejected(t *testing.T) {
	for entries, want := range map[string]string{
		`{"topic":"t","partition":0,"replicas":[0,2],"log_dirs":["any","any"]}`:                 "[{t 0 [0 2]}]",
		`{"topic":"t","partition":1,"replicas":[1]},{"topic":"u","partition":1,"replicas":[1]}`: "[{t 1 [1]} {u 1 [1]}]",

		`{"topic":"t","replicas":[1]}`:                                    `entry 1: "partition" is missing`,
		`{"topic":"t","partition":null,"replicas":[1]}`:                   `"partition" is missing`,
		`{"topic":"t","partitions":[3],"replicas":[1]}`:                   `"partition" is missing`,
		`{"partition":0,"replicas":[1]}`:                                  `"topic" is missing`,
		`null`:                                                            `"topic" is missing`,
		`{"topic":"t","partition":0}`:                                     "no replicas",
		`{"topic":"t","partition":0,"replicas":[1,null]}`:                 "null among",
		`{"topic":"t","partition":0,"replicas":[1,1]}`:                    "node 1 twice",
		`{"topic":"t","partition":0,"replicas":[1,2],"log_dirs":["any"]}`: `2 replicas and 1 "log_dirs"`,
		`{"topic":"t","partition":0,"replicas":[1]},{"topic":"t","partition":0,"replicas":[2]}`: "entries 1 and 2 both name t-0",
	} {
		for _, version := range []string{`"version":1,`, ""} {
			p, err := ParsePlanFile([]byte(`{` + version + `"partitions":[` + entries + `]}`))
			if got := fmt.Sprint(p, err); !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %s", entries, got, want)
			}
		}
	}
}
