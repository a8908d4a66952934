package multiraft

import (
	"slices"
	"testing"
)

func TestWhatEndsTheWaitOfAnItem(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*mailbox[int])
		want []int
	}{
		"hurry":                   {(*mailbox[int]).hurry, []int{1}},
		"a tick":                  {(*mailbox[int]).postTick, []int{1}},
		"the end":                 {(*mailbox[int]).close, []int{1}},
		"another item":            {func(m *mailbox[int]) { m.post(2) }, []int{1, 2}},
		"an item that can't wait": {func(m *mailbox[int]) { m.postLater(2, func() bool { return false }) }, []int{1, 2}},
	} {
		var m mailbox[int]
		m.init(1)
		m.postLater(1, func() bool { return true })
		if !m.empty() {
			t.Fatal("an item that can wait has made a step due")
		}

		c.then(&m)
		due := !m.empty()
		if items, _ := m.take(); !due || !slices.Equal(items, c.want) {
			t.Errorf("%s: a step is due: %v; its items are %v", name, due, items)
		}
	}
}
