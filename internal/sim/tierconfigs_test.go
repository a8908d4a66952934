package sim

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

func TestEachBackupHasWhatItsTopicHadThroughChangesOfConfigs(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "cleanup.policy", "compact", "local.retention.bytes", "0", "remote.log.delete.on.disable", "true")
	read := func(topic string) (got string, err error) {
		for range 100 { // Each try begins a download.
			if got, err = s.Read(1, topic, "filler"); err == nil {
				break
			}
			s.must(s.Run(50 * ms))
		}
		return got, err
	}
	var had []string
	for i, pairs := range [][]string{
		{"cleanup.policy", "compact"},
		{config.RemoteEnable, "false"},
		{config.RemoteEnable, "true", "cleanup.policy", "delete"},
		{"remote.log.copy.disable", "true"},
		{config.RemoteEnable, "false", "cleanup.policy", "compact"},
		{config.RemoteEnable, "true", "remote.log.copy.disable", "false"},
		{"cleanup.policy", "delete"},
	} {
		s.must(s.set(pairs...))
		_, err := s.Put(1, "t", fmt.Sprintf("kept%d=1", i), fmt.Sprintf("gone%d=1", i), fmt.Sprintf("gone%d-", i-1))
		s.must(err)
		for range 8 {
			_, err := s.Put(1, "t", "filler="+strings.Repeat("x", 400))
			s.must(cmp.Or(err, s.Run(3*time.Second)))
		}
		s.must(cmp.Or(s.execute(adminapi.BucketCommand{Create: fmt.Sprint("b", i)}), s.Run(3*time.Second)))
		got, err := read("t")
		s.must(err)
		had = append(had, got)
	}
	for i, want := range had {
		name := fmt.Sprint("b", i)
		s.must(cmp.Or(s.execute(adminapi.BucketCommand{Restore: "t", From: name, As: name}), s.Run(3*time.Second)))
		if got, err := read(name); got != want || !strings.Contains(got, fmt.Sprint("kept", i)) {
			t.Errorf("%s has %s, want %s (%v)", name, got, want, err)
		}
	}
}
