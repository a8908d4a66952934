package registry

import (
	"math"
	"testing"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

func TestWhichIDAndVersionANewSchemaGets(t *testing.T) {
	type versions = []catalog.Version
	tests := []struct {
		name    string
		before  versions
		subject string
		floor   int32
		code    int
		want    string
	}{
		{name: "the first", subject: "s", want: "1:1"},
		{name: "the next", before: versions{stored("s", 3, 7, "a")}, subject: "s", want: "3:7 4:8"},
		{name: "after a soft-deleted version", before: versions{softDeleted(stored("s", 3, 7, "a"))}, subject: "s",
			want: "(3:7) 4:8"},
		{name: "the same schema in another subject", before: versions{stored("t", 3, 7, "new")}, subject: "s",
			floor: 100, want: "1:7"},
		{name: "the same schema after its soft deletion", before: versions{softDeleted(stored("s", 1, 7, "new"))},
			subject: "s", want: "(1:7) 2:7"},
		{name: "the same schema in another context", before: versions{stored("s", 3, 7, "new")}, subject: ":.c:s",
			want: "1:1"},
		{name: "above the floor", before: versions{stored("t", 1, 7, "a")}, subject: "s", floor: 100, want: "1:101"},
		{name: "a lower floor", before: versions{stored("t", 1, 7, "a")}, subject: "s", floor: 5, want: "1:8"},
		{name: "no id is left", before: versions{stored("t", 1, math.MaxInt32, "a")}, subject: "s", code: notPermitted},
		{name: "no version is left", before: versions{stored("s", math.MaxInt32, 1, "a")}, subject: "s",
			code: notPermitted},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			all := catalogOf(t, test.before...)
			// Only an import can store a version as soft-deleted.
			d, err := decideAddition(all, softDeleted(stored(test.subject, 0, noID, "new")), test.floor)
			wantCode(t, err, test.code)
			apply(t, all, d.records)
			if got := describe(all.Versions(test.subject)); err == nil && got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestOneTextOfTwoTypesGetsTwoIDsAndGUIDs(t *testing.T) {
	all := catalogOf(t, stored("s", 1, 1, "{}"))
	posted := stored("t", 0, noID, "{}")
	posted.SchemaType = schema.JSON
	d, err := decideAddition(all, posted, 0)
	wantCode(t, err, 0)
	if v := d.result.(*catalog.Version); v.ID != 2 || v.GUID == all.Latest("s").GUID {
		t.Errorf("got %+v beside %+v", v, all.Latest("s"))
	}
}

func TestWhatAnImportStores(t *testing.T) {
	tests := []struct {
		name    string
		posted  catalog.Version
		code    int
		records int
		want    string
	}{
		{name: "its id and version", posted: stored("s", 9, 50, "c"), records: 1, want: "2:7 (3:8) 9:50"},
		{name: "the next version", posted: stored("s", 0, 50, "c"), records: 1, want: "2:7 (3:8) 4:50"},
		{name: "an earlier version with the id 0", posted: stored("s", 1, 0, "c"), records: 1, want: "1:0 2:7 (3:8)"},
		{name: "a soft-deleted version", posted: softDeleted(stored("s", 4, 9, "c")), records: 1,
			want: "2:7 (3:8) (4:9)"},
		{name: "a live version again", posted: stored("s", 2, 7, "a"), want: "2:7 (3:8)"},
		{name: "a live version again without its number", posted: stored("s", 0, 7, "a"), want: "2:7 (3:8)"},
		{name: "one schema as two versions", posted: stored("s", 5, 7, "a"), records: 1, want: "2:7 (3:8) 5:7"},
		{name: "a soft-deleted version revived", posted: stored("s", 3, 8, "b"), records: 1, want: "2:7 3:8"},
		{name: "the id of another schema", posted: stored("t", 1, 7, "c"), code: notPermitted},
		{name: "the id of a soft-deleted schema", posted: stored("t", 1, 8, "c"), code: notPermitted},
		{name: "the number of another version", posted: stored("s", 3, 50, "c"), code: notPermitted},
		{name: "the id in another context", posted: stored(":.c:s", 1, 7, "c"), records: 1, want: "1:7"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			all := catalogOf(t, stored("s", 2, 7, "a"), softDeleted(stored("s", 3, 8, "b")))
			d, err := decideImport(all, test.posted)
			wantCode(t, err, test.code)
			if len(d.records) != test.records {
				t.Errorf("%d records, want %d", len(d.records), test.records)
			}
			apply(t, all, d.records)
			if got := describe(all.Versions(test.posted.Subject)); err == nil && got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestAnImportKeepsAValidGUID(t *testing.T) {
	posted := stored("s", 1, 1, "a")
	for given, want := range map[string]string{
		"ABCDEF01-0000-0000-0000-000000000001": "abcdef01-0000-0000-0000-000000000001",
		"not a GUID":                           posted.Checksum(),
		"":                                     posted.Checksum(),
	} {
		posted.GUID = given
		d, err := decideImport(catalog.New(), posted)
		wantCode(t, err, 0)
		if got := d.result.(*catalog.Version).GUID; got != want {
			t.Errorf("%q became %q, want %q", given, got, want)
		}
	}
}

func TestWhichModeAllowsANewVersion(t *testing.T) {
	const next = 3
	tests := []struct {
		mode       string
		id, number int32
		allowed    bool
	}{
		{readWrite, noID, 0, true},
		{readWrite, 0, 0, true},
		{readWrite, noID, next, true},
		{readWrite, noID, next + 1, false},
		{readWrite, 5, 0, false},
		{importMode, noID, 0, false},
		{"READONLY", noID, 0, false},
		{catalog.OverrideMode, noID, 0, false},
	}
	for _, test := range tests {
		posted := stored("s", test.number, test.id, "a")
		if err := checkModeForAddition(test.mode, &posted, next); (err == nil) != test.allowed {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

func TestWhichVersionsANewOneMustBeCompatibleWith(t *testing.T) {
	inGroup := func(v catalog.Version, group string) catalog.Version {
		v.Metadata = []byte(`{"properties":{"major":"` + group + `"}}`)
		return v
	}
	all := catalogOf(t,
		inGroup(stored("s", 1, 1, "a"), "x"), inGroup(stored("s", 2, 2, "b"), "x"), inGroup(stored("s", 3, 3, "c"), "y"))
	tests := []struct{ level, property, group, want string }{
		{"BACKWARD", "", "x", "3:3"},
		{"FULL_TRANSITIVE", "", "x", "1:1 2:2 3:3"},
		{"BACKWARD", "major", "x", "2:2"},
		{"FULL_TRANSITIVE", "major", "x", "1:1 2:2"},
		{"BACKWARD", "major", "z", ""},
	}
	for _, test := range tests {
		posted := inGroup(stored("s", 0, noID, "d"), test.group)
		config := catalog.Settings{catalog.LevelField: test.level, "compatibilityGroup": test.property}
		if got := describe(predecessors(&posted, all.Versions("s"), config)); got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
