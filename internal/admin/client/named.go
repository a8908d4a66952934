package client

import (
	"fmt"
	"slices"
	"strings"
)

// NodesNamed returns "node 1" or "nodes 1,2".
func NodesNamed(ids []int32) string {
	if len(ids) == 1 {
		return "node " + List(ids)
	}
	return "nodes " + List(ids)
}

// Named is a list of names, usually of partitions. It prints as the first three names and a count of the rest.
type Named []string

func (n Named) String() string {
	if len(n) > 3 {
		return fmt.Sprintf("%s and %d more", strings.Join(n[:3], ", "), len(n)-3)
	}
	return strings.Join(n, ", ")
}

// UsersFirst moves the partitions of internal topics to the end, so that a line names those that
// users know.
func (n Named) UsersFirst() {
	internal := func(name string) int { return strings.Count(name[:min(len(name), 2)], "__") }
	slices.SortStableFunc(n, func(a, b string) int { return internal(a) - internal(b) })
}

// Counted returns the number of names, followed by the singular or the plural phrase.
func (n Named) Counted(one, several string) string {
	if len(n) == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", len(n), several)
}
