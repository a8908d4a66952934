package cli

import "testing"

func TestAllEntrancesGrowTopicsAlike(t *testing.T) {
	growth := func(name, partitions, refusal, want string) entranceCase {
		return entranceCase{
			name: name, setup: []string{"topic create {n} -p 2"}, refusal: refusal,
			command: "topic grow {n} --execute -p " + partitions,
			form:    "/topic/grow?name={n}&partitions=" + partitions,
			file:    "topics: [{name: {n}, partitions: " + partitions + "}]",
			check:   "topic list {n}", want: want,
		}
	}

	sendThroughAllEntrances(t, []entranceCase{
		growth("more", "5", "", "{n} 5"),
		growth("fewer", "1", "partition", "{n} 2"),
		growth("no number", "many", `"many" is not a`, "{n} 2"),
	})
}
