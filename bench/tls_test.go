package main

import (
	"slices"
	"testing"
)

func TestRowsWithAndWithoutTLSGetClustersOfTheirOwn(t *testing.T) {
	for names, want := range map[string][][]string{
		"fleet":                       {{"fleet"}},
		"fleet-tls":                   {{"fleet-tls"}},
		"fleet-tls,fleet,consume-tls": {{"fleet"}, {"fleet-tls", "consume-tls"}},
	} {
		rows, err := chosen(names)
		if err != nil {
			t.Fatal(err)
		}

		sameRows := func(group []row, names []string) bool {
			return slices.EqualFunc(group, names, func(r row, name string) bool { return r.name == name })
		}
		if got := byEncryption(rows); !slices.EqualFunc(got, want, sameRows) {
			t.Errorf("%s: got %v, want %v", names, got, want)
		}
	}
}
