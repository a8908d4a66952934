package tier

import "testing"

func TestMissingObjectsAreLostOnlyBelowTheLocalStart(t *testing.T) {
	const localStart = 100
	for name, c := range map[string]struct {
		missing [][2]int64
		serves  bool
		want    gaps
		relists bool
	}{
		"nothing is missing":         {nil, true, gaps{}, false},
		"the files have the records": {[][2]int64{{100, 120}}, true, gaps{found: true, from: 100}, true},
		"the files have a part": {
			[][2]int64{{90, 120}}, true, gaps{found: true, from: 90, lost: 10, lostTo: 100}, false,
		},
		"the list is only a copy": {[][2]int64{{0, 10}}, false, gaps{found: true}, true},
		"several gaps": {
			[][2]int64{{0, 10}, {50, 55}, {110, 120}}, true, gaps{found: true, lost: 15, lostTo: 55}, false,
		},
	} {
		var got gaps
		for _, m := range c.missing {
			got.add(m[0], m[1], localStart, c.serves)
		}
		if got != c.want || got.canRelist() != c.relists {
			t.Errorf("%s: %+v relists %v, want %+v and %v", name, got, got.canRelist(), c.want, c.relists)
		}
	}
}
