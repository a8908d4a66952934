package tier

import (
	"testing"

	"github.com/chronik-go/chronik/internal/remote"
)

func TestARestoreEndsOnlyWhenItsFolderHasTheObjects(t *testing.T) {
	tiered := remote.List{Mode: remote.Tiered, End: 10}
	for name, c := range map[string]struct {
		source, own remote.List
		inPlace     bool
		want        restoreAction
	}{
		"not tiered":              {remote.List{End: 10}, remote.List{}, true, downloadRecords},
		"tiering was ending":      {remote.List{Mode: remote.Closing, End: 10}, remote.List{}, false, downloadRecords},
		"in place":                {tiered, remote.List{}, true, skipToEnd},
		"nothing is copied":       {tiered, remote.List{}, false, copyObjects},
		"a part is copied":        {tiered, remote.List{Version: 1, End: 9}, false, copyObjects},
		"all is copied":           {tiered, remote.List{Version: 2, End: 10}, false, skipToEnd},
		"an empty list is copied": {remote.List{Mode: remote.Tiered}, remote.List{}, false, copyObjects},
	} {
		if got := decideRestore(&c.source, &c.own, c.inPlace); got != c.want {
			t.Errorf("%s: action %d, want %d", name, got, c.want)
		}
	}
}
