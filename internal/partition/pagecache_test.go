package partition

import "testing"

func TestOnlyUnreadFollowersLeaveThePageCache(t *testing.T) {
	var cfg TopicConfig
	m := &Manager{cfg: ManagerConfig{Configs: func(string) TopicConfig { return cfg }}}
	p := &Partition{m: m}
	p.upkeep.p = p
	for _, step := range []struct {
		name   string
		do     func()
		unread bool
	}{
		{"a follower", func() {}, true},
		{"a leader", func() { p.leading.Store(2) }, false},
		{"a follower again", func() { p.leading.Store(0) }, true},
		{"after a fetch", func() { p.NoteFetched(1) }, false},
		{"some writes later", func() { p.written.Add(cachedAfterRead / 2) }, false},
		{"many writes later", func() { p.written.Add(cachedAfterRead) }, true},
		{"with compaction", func() { cfg.Compaction.Enabled = true }, false},
	} {
		if step.do(); p.upkeep.unread() != step.unread {
			t.Errorf("%s: unread is %v", step.name, !step.unread)
		}
	}
}
