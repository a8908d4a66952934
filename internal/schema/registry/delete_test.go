package registry

import (
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

func TestWhatADeletionRemoves(t *testing.T) {
	type versions = []catalog.Version
	const wholeSubject = 0
	v1 := stored("s", 1, 11, "a")
	v2 := stored("s", 2, 12, "b")
	gone1 := softDeleted(v1)
	gone2 := softDeleted(v2)
	referrer := referring(stored("other", 1, 13, "c"), "s", 1)
	tests := []struct {
		name      string
		before    versions
		mode      string
		version   int32
		permanent bool

		code         int
		result, left string
		losesConfig  bool
	}{
		{name: "an unknown subject", code: noSubject},
		{name: "a subject", before: versions{v1, v2}, result: "[1 2]", left: "(1:11) (2:12)", losesConfig: true},
		{name: "a subject's last live version", before: versions{gone1, v2},
			result: "[2]", left: "(1:11) (2:12)", losesConfig: true},
		{name: "a subject twice", before: versions{gone1}, code: subjectDeleted},
		{name: "a live subject permanently", before: versions{gone1, v2}, permanent: true, code: subjectNotDeleted},
		{name: "a subject permanently", before: versions{gone1, gone2}, permanent: true, result: "[1 2]"},

		{name: "a version of an unknown subject", version: 1, code: noSubject},
		{name: "an unknown version", before: versions{v1}, version: 2, code: noVersion},
		{name: "one of two versions", before: versions{v1, v2}, version: 1, result: "1", left: "(1:11) 2:12"},
		{name: "a version twice", before: versions{gone1, v2}, version: 1, code: versionDeleted},
		{name: "latest is the last live version", before: versions{v1, gone2}, version: latest,
			result: "1", left: "(1:11) (2:12)", losesConfig: true},
		{name: "latest without a live version", before: versions{gone1}, version: latest, code: noSubject},
		{name: "a live version permanently", before: versions{v1}, version: 1, permanent: true, code: versionNotDeleted},
		{name: "latest permanently", before: versions{v1, gone2}, version: latest, permanent: true,
			result: "2", left: "1:11"},
		{name: "a live latest permanently", before: versions{gone1, v2}, version: latest, permanent: true,
			code: versionNotDeleted},

		{name: "a referenced subject", before: versions{v1, referrer}, code: referenced},
		{name: "a referenced version", before: versions{v1, referrer}, version: 1, code: referenced},
		{name: "a reference of a soft-deleted schema", before: versions{v1, v2, softDeleted(referrer)}, version: 1,
			result: "1", left: "(1:11) 2:12"},
		{name: "a reference of a soft-deleted schema permanently", before: versions{gone1, softDeleted(referrer)},
			version: 1, permanent: true, code: referenced},
		{name: "a reference together with its referrer", before: versions{v1, referring(v2, "s", 1)},
			result: "[1 2]", left: "(1:11) (2:12)", losesConfig: true},

		{name: "a read-only subject", before: versions{v1}, mode: "READONLY", code: notPermitted},
		{name: "a read-only version permanently", before: versions{gone1}, mode: catalog.OverrideMode,
			version: 1, permanent: true, code: notPermitted},
		{name: "during an import", before: versions{v1, v2}, mode: importMode, version: 2,
			result: "2", left: "1:11 (2:12)"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			all := catalogOf(t, test.before...)
			apply(t, all, all.Set(catalog.Config, "s", catalog.Settings{catalog.LevelField: "FULL"}))
			setMode(t, all, "s", readWrite)
			if test.mode != "" {
				setMode(t, all, "s", test.mode)
			}
			request := deletion{subject: "s", permanent: test.permanent}
			decide := request.ofSubject
			if test.version != wholeSubject {
				decide = func(all *catalog.Catalog) (decision, error) { return request.ofVersion(all, test.version) }
			}
			d, err := decide(all)
			wantCode(t, err, test.code)
			if err != nil {
				return
			}
			apply(t, all, d.records)
			if result := fmt.Sprint(d.result); result != test.result {
				t.Errorf("the result is %s, want %s", result, test.result)
			}
			if left := describe(all.Versions("s")); left != test.left {
				t.Errorf("%q is left, want %q", left, test.left)
			}
			for _, kind := range []string{catalog.Config, catalog.Mode} {
				if lost := all.Settings(kind, "s") == nil; lost != test.losesConfig {
					t.Errorf("the %s is removed: %v, want %v", kind, lost, test.losesConfig)
				}
			}
		})
	}
}

func TestAPermanentDeletionKeepsTheIDFromOtherSchemas(t *testing.T) {
	all := catalogOf(t, softDeleted(stored("s", 1, 11, "a")))
	d, err := deletion{subject: "s", permanent: true}.ofSubject(all)
	wantCode(t, err, 0)
	apply(t, all, d.records)

	_, err = decideImport(all, stored("s", 1, 11, "b"))
	wantCode(t, err, notPermitted)
	d, err = decideAddition(all, stored("s", 0, noID, "b"), 0)
	wantCode(t, err, 0)
	if id := d.result.(*catalog.Version).ID; id != 12 {
		t.Errorf("the next schema has the id %d, want 12", id)
	}
}
