package console

import (
	"strings"
	"testing"
)

func TestEachCopiedCommandNamesTheCluster(t *testing.T) {
	for _, want := range []string{
		"echo hello | kcat -P -t t -b h:1",
		"chronik reassign plan t -b h:1 | chronik reassign start --plan - -b h:1 && chronik cluster status -b h:1",
		"chronik group delete " + quote("it's | chronik topic list ;") + " -b h:1",
		"chronik log verify data",
	} {
		if got := addressed(strings.ReplaceAll(want, " -b h:1", ""), "h:1"); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
