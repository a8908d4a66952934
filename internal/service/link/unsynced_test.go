package link

import (
	"maps"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestAGroupIsNamedUntilItHasAllItsPositions(t *testing.T) {
	first := groupPartition{Group: "g", TopicPartition: record.TopicPartition{Topic: "t"}}
	second := groupPartition{Group: "g", TopicPartition: record.TopicPartition{Topic: "t", Partition: 1}}
	named := values{"g": "t"}
	for _, c := range []struct {
		name         string
		all          []groupPartition
		untold       bool
		before, want values
	}{
		{"it has its position", []groupPartition{first}, false, named, nil},
		{"it lacks one of two", []groupPartition{first, second}, false, nil, named},
		{"the source has deleted it", nil, false, named, nil},
		{"its coordinator is silent", nil, true, named, named},
		{"another coordinator is silent", []groupPartition{first}, true, named, nil},
	} {
		got := decideUnsynced(c.all, map[groupPartition]bool{first: true}, c.before, func(string) bool { return c.untold })
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
