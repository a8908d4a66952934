package clusterfile

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestKeepingUnfinishedJobsForLessTimeNeedsTheFlag(t *testing.T) {
	for groups, risky := range map[string]bool{
		"":          true,
		"{name: g}": true,
		"{name: g, configs: {share.keep.unfinished: ''}}":                    true,
		"{name: g, configs: {share.keep.unfinished: 'plain:89d'}}":           true,
		"{name: g, configs: {share.keep.unfinished: 'long:90d'}}":            true,
		"{name: g, configs: {share.keep.unfinished: 'long:1d, plain:100d'}}": false,
	} {
		s := sample()
		s.groups["g"] = values{config.ShareKeep: "plain:90d"}
		got := differences("groups: ["+groups+"]", s, true)
		if !strings.HasPrefix(got, "change group g") || strings.HasSuffix(got, string(LosesData)) != risky {
			t.Errorf("%s: %s", groups, got)
		}
	}
}
