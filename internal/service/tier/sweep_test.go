package tier

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// answer is a list that says the same about every object.
type answer struct {
	named bool
	err   error
}

func (a answer) Names(objformat.Object) (bool, error) { return a.named, a.err }

func TestASweepDeletesOnlyWhatNoListCanName(t *testing.T) {
	errAway := errors.New("the store is away")
	names, lacks := answer{named: true}, answer{}
	pageLost, unreadable := answer{err: objstore.ErrMissing}, answer{err: errAway}
	for name, c := range map[string]struct {
		version int64
		base    referrer
		pins    []referrer
		want    reachability
		err     error
	}{
		"an old object that nothing names": {9, lacks, nil, garbage, nil},
		"a failed upload for the base":     {10, lacks, nil, garbage, nil},
		"an upload for the next list":      {11, lacks, nil, newer, nil},
		"a listed object":                  {9, names, []referrer{unreadable}, listed, nil},
		"no backup names it":               {9, lacks, []referrer{lacks, lacks}, garbage, nil},
		"the last backup names it":         {9, lacks, []referrer{lacks, names}, pinned, nil},
		"a backup has lost the page":       {9, lacks, []referrer{pageLost}, pinned, nil},
		"a backup can't be read":           {9, lacks, []referrer{lacks, unreadable}, undecided, errAway},
		"the base has lost the page":       {9, pageLost, nil, undecided, objstore.ErrMissing},
	} {
		got, err := classifyObject(objformat.Object{Version: c.version}, references{version: 10, base: c.base, pins: c.pins})
		if got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: verdict %d and %v, want %d and %v", name, got, err, c.want, c.err)
		}
	}
}
