package tier

import (
	"testing"

	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestARestoreEndsOnlyWhenItsFolderHasTheObjects(t *testing.T) {
	tiered := objformat.List{Mode: objformat.Tiered, End: 10}
	for name, c := range map[string]struct {
		source, own objformat.List
		inPlace     bool
		want        restoreAction
	}{
		"not tiered":              {objformat.List{End: 10}, objformat.List{}, true, downloadRecords},
		"tiering was ending":      {objformat.List{Mode: objformat.Closing, End: 10}, objformat.List{}, false, downloadRecords},
		"in place":                {tiered, objformat.List{}, true, skipToEnd},
		"nothing is copied":       {tiered, objformat.List{}, false, copyObjects},
		"a part is copied":        {tiered, objformat.List{Version: 1, End: 9}, false, copyObjects},
		"all is copied":           {tiered, objformat.List{Version: 2, End: 10}, false, skipToEnd},
		"an empty list is copied": {objformat.List{Mode: objformat.Tiered}, objformat.List{}, false, copyObjects},
	} {
		if got := decideRestore(&c.source, &c.own, c.inPlace); got != c.want {
			t.Errorf("%s: action %d, want %d", name, got, c.want)
		}
	}
}
