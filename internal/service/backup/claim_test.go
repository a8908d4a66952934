package backup

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestAnotherClustersBucketIsClaimedOnlyByATakeOver(t *testing.T) {
	owner := func(epoch int64, cluster string) objformat.Owner {
		return objformat.Owner{Epoch: epoch, Cluster: cluster}
	}
	for name, c := range map[string]struct {
		present  objformat.Owner
		takeOver bool
		want     objformat.Owner
		err      error
	}{
		"no owner":                {objformat.Owner{}, false, owner(1, "us"), nil},
		"a repeated claim":        {owner(1, "us"), false, owner(1, "us"), nil},
		"another owner":           {owner(1, "them"), false, objformat.Owner{}, tier.ErrForeign},
		"two claims of one epoch": {owner(1, "us and them"), false, objformat.Owner{}, tier.ErrForeign},
		"a take-over":             {owner(1, "them"), true, owner(2, "us"), nil},
		"a repeated take-over":    {owner(2, "us"), true, owner(2, "us"), nil},
	} {
		got, err := decideClaim(c.present, "us", c.takeOver)
		if got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: %+v and %v, want %+v and %v", name, got, err, c.want, c.err)
		}
	}
}
