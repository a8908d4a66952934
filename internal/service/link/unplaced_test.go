package link

import (
	"maps"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestAGroupIsNamedUntilItHasAllItsPositions(t *testing.T) {
	first := place{Group: "g", TopicPartition: record.TopicPartition{Topic: "t"}}
	second := place{Group: "g", TopicPartition: record.TopicPartition{Topic: "t", Partition: 1}}
	named := values{"g": "t"}
	for _, c := range []struct {
		name         string
		all          []place
		untold       bool
		before, want values
	}{
		{"it has its position", []place{first}, false, named, nil},
		{"it lacks one of two", []place{first, second}, false, nil, named},
		{"the source has deleted it", nil, false, named, nil},
		{"its coordinator is silent", nil, true, named, named},
		{"another coordinator is silent", []place{first}, true, named, nil},
	} {
		got := decideUnplaced(c.all, map[place]bool{first: true}, c.before, func(string) bool { return c.untold })
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
