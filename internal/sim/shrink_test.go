package sim

import (
	"fmt"
	"testing"
)

// The --peers of the node that stays still name the one that was removed.
func TestGroupsWorkAfterAShrinkToOneNode(t *testing.T) {
	for _, usedBefore := range []bool{true, false} {
		t.Run(fmt.Sprint("used before: ", usedBefore), func(t *testing.T) {
			s := newScript(2, 1, func(set *settings) { set.replication = 3 })
			defer s.Close()
			m := mover{trial{s, t}}
			m.must(m.Topic("t", 1, 1, "", 2))
			commit := func() {
				t.Helper()
				if answer, err := m.Keep("g", "t", 0); err != nil {
					t.Fatal(answer, err)
				}
			}
			if usedBefore {
				commit()
			}
			m.drain(2)
			m.await("an empty node", func() bool {
				for _, ref := range m.w.LatestImage().Groups.All() {
					if all := ref.Partition.All(); len(all) > 1 || all[0].Node != 1 {
						return false
					}
				}
				return true
			})
			_, err := m.Quorum(1)
			m.must(err)
			m.Kill(2)
			if answer, err := m.Remove(2); answer != "removed" {
				t.Fatal(answer, err)
			}
			m.Power(1)
			m.must(m.Start(1))
			m.serves(1)
			commit()
		})
	}
}
