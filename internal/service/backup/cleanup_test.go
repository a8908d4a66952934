package backup

import (
	"reflect"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestOnlyANotedTopicThatIsGoneLosesItsObjects(t *testing.T) {
	id := uuid.UUID{1}
	folder, note := []string{id.String() + "/"}, []string{id.String()}
	for name, c := range map[string]struct {
		folders, notes []string
		exists         bool
		want           cleanupPlan
	}{
		"it exists":             {folder, nil, true, cleanupPlan{}},
		"it has no note":        {folder, nil, false, cleanupPlan{unnoted: []uuid.UUID{id}}},
		"it has a note":         {folder, note, false, cleanupPlan{noted: []uuid.UUID{id}}},
		"only its note is left": {nil, note, false, cleanupPlan{noted: []uuid.UUID{id}}},
		"it exists again":       {folder, note, true, cleanupPlan{obsolete: []string{noteKey(id)}}},
		"foreign names":         {[]string{"photos/"}, []string{"readme"}, false, cleanupPlan{}},
	} {
		got := decideCleanup(c.folders, c.notes, func(uuid.UUID) bool { return c.exists })
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestADeletedTopicKeepsItsObjectsForTheDelay(t *testing.T) {
	const delay = time.Hour
	for age, want := range map[time.Duration]bool{-2 * delay: false, 0: false, delay - 1: false, delay: true} {
		if got := clearable(objformat.Deleted{At: noon.Add(-age)}, noon, delay); got != want {
			t.Errorf("after %v: %v, want %v", age, got, want)
		}
	}
}
