package registry

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

func TestWhenAModeCanBeSet(t *testing.T) {
	tests := []struct {
		name, before, scope, mode string
		force                     bool
		code                      int
	}{
		{name: "import into a live subject", scope: "live", mode: importMode, code: notPermitted},
		{name: "import into its context", scope: "", mode: importMode, code: notPermitted},
		{name: "import with force", scope: "live", mode: importMode, force: true},
		{name: "import again", before: importMode, scope: "live", mode: importMode},
		{name: "import into a soft-deleted subject", scope: "gone", mode: importMode},
		{name: "import into an empty context", scope: ":.c:", mode: importMode},
		{name: "become read-only", scope: "live", mode: "READONLY"},
		{name: "leave read-only", before: "READONLY", scope: "live", mode: readWrite},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			all := catalogOf(t, stored("live", 1, 1, "a"), softDeleted(stored("gone", 1, 2, "b")))
			if test.before != "" {
				setMode(t, all, test.scope, test.before)
			}
			d, err := decideMode(all, test.scope, test.mode, test.force)
			wantCode(t, err, test.code)
			apply(t, all, d.records)
			if got := modeOf(all, test.scope); err == nil && got != test.mode {
				t.Errorf("the mode is %s", got)
			}
		})
	}
}

func TestReadOnlyProtectsTheConfigButNotTheMode(t *testing.T) {
	all := catalog.New()
	update := configUpdate{fields: catalog.Settings{catalog.LevelField: "FULL"}}
	d, err := decideConfig(all, "s", update)
	wantCode(t, err, 0)
	apply(t, all, d.records)
	setMode(t, all, "s", "READONLY")

	_, err = decideConfig(all, "s", update)
	wantCode(t, err, notPermitted)
	_, err = configs.decideRemoval(all, "s", "")
	wantCode(t, err, notPermitted)
	d, err = modes.decideRemoval(all, "s", "")
	wantCode(t, err, 0)
	apply(t, all, d.records)
	_, err = modes.decideRemoval(all, "s", "")
	wantCode(t, err, noSubject)
	_, err = configs.decideRemoval(all, "s", "")
	wantCode(t, err, 0)
}

func TestWhichFieldsAConfigTakes(t *testing.T) {
	tests := []struct{ body, stored string }{ // stored is empty for a refusal.
		{`{"compatibility":"full"}`, `{"compatibilityLevel":"FULL"}`},
		{`{"compatibilityLevel":"NONE","alias":null,"other":false,"more":""}`, `{"compatibilityLevel":"NONE"}`},
		{`{"normalize":false,"compatibilityGroup":""}`, `{"compatibilityGroup":"","normalize":false}`},
		{`{"compatibility":"SOME"}`, ""},
		{`{"compatibility":"FULL","alias":{}}`, ""},
		{`{"normalize":"true"}`, ""},
		{`{"compatibilityGroup":"` + strings.Repeat("x", maxGroupName+1) + `"}`, ""},
		{`{"compatibility":null}`, ""},
		{`null`, ""},
	}
	for _, test := range tests {
		t.Run(test.body, func(t *testing.T) {
			var given catalog.Settings
			if err := json.Unmarshal([]byte(test.body), &given); err != nil {
				t.Fatal(err)
			}
			update, err := parseConfigUpdate(given)
			if test.stored == "" {
				wantCode(t, err, badConfig)
				return
			}
			wantCode(t, err, 0)
			if got := string(catalog.Marshal(update.fields)); got != test.stored {
				t.Errorf("got %s, want %s", got, test.stored)
			}
		})
	}
}
