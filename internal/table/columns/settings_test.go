package columns

import (
	"strings"
	"testing"

	"github.com/apache/iceberg-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

const timeOfDay = `{"type":"long","logicalType":"time-micros"}`

func TestExplicitFormats(t *testing.T) {
	const ambiguous = "\x00\x00\x00\x00\x01\x80\x80\x01" // This is a long, and also a frame with an Avro number.
	for _, c := range []struct {
		encoding    Encoding
		value, want string
	}{
		{"auto", ambiguous, "_bytes=0000000001808001 id=8192"},
		{"registry", ambiguous, "id=8192"},
		{"registry", "text", "...names no registered schema"},
		{"long", ambiguous, "_value=25198593"},
		{"long", "", "...has 0 bytes, and a number of its format has 8"},
		{"int", "\xff\xff\xff\xfe", "_value=-2"},
		{"short", "\x01\x00", "_value=256"},
		{"float", "\xbf\xc0\x00\x00", "_value=-1.5"},
		{"double", "\x3f\xf8\x00\x00\x00\x00\x00\x00", "_value=1.5"},
		{"bytes", "a", "_bytes=61"},
		{"string", envelope, "_text=" + envelope},
		{"string", "\xff", "_bytes=ff"},
	} {
		f := newFixture(t)
		f.subject = "customers-key"
		f.register(record("Key", "id", `"long"`))
		f.open(Layout{Schema: Initial(), Settings: Settings{Key: "int", Value: c.encoding}})

		f.add([]byte(c.value))
		f.addRecord(kgo.Record{Key: []byte("abcd")})
		f.expect(c.want, "_key=1633837924 _key_bytes=61626364 _tombstone=true")
	}
}

func TestASubjectGivesPlainJSONColumns(t *testing.T) {
	for text, want := range map[string]string{
		`{"properties":{"id":{"type":"integer"}}}`:       `id=1`,
		record("R", "id", `["null","long"]`):             `_text={"id":1} id=1`,
		`syntax = "proto3"; message M { int64 id = 1; }`: `_text={"id":1} id=1`,
	} {
		f := newFixture(t)
		f.register(text)
		f.open(Layout{Schema: Initial(), Settings: Settings{Value: plainJSON}})

		f.add([]byte(`{"id":1}`), []byte("{"), []byte{})
		if batch := f.expect(want, "...", "..."); batch.Undecoded != 2 {
			t.Errorf("%s: %d rows are undecoded", text, batch.Undecoded)
		}
	}
}

func TestBelongsTo(t *testing.T) {
	for subject, want := range map[string]bool{
		"orders-value": true, "orders-com.shop.Order": true, "orders-key": false, "orders-eu-value": false, "com.shop.Order": false,
	} {
		if got := (Registered{Subjects: []string{subject}}).belongsTo("orders", "orders-value"); got != want {
			t.Errorf("%s: got %v", subject, got)
		}
	}
}

func TestAPortableTableKeepsItsEarlierColumns(t *testing.T) {
	f := newFixture(t)
	f.add(f.encode(record("R", "oldTime", timeOfDay), `{"oldTime":1}`))
	layout := f.finish().Layout
	layout.Settings.Portable = true

	value := f.encode(record("R", "oldTime", timeOfDay, "newTimes", array(timeOfDay), "ID", `"int"`, "id", `"int"`),
		`{"oldTime":1,"newTimes":[1500000],"ID":2,"id":3}`)
	for range 2 {
		f.open(layout)
		f.add(value)
		layout = f.expect("oldTime=1 newtimes[]=00:00:01.5 id=2 id_2=3").Layout
	}
}

func TestATimeKeepsItsColumnBesideTheFieldsEarlierStrings(t *testing.T) {
	f := newFixture(t)
	text := f.encode(record("R", "at", `"string"`, "all", array(`"string"`)), `{"at":"noon","all":["dusk"]}`)
	times := f.encode(record("R", "at", timeOfDay, "all", array(timeOfDay)), `{"at":1,"all":[2]}`)

	layout := Layout{Schema: Initial()}
	for _, portable := range []bool{false, true} {
		layout.Settings.Portable = portable
		f.open(layout)
		f.add(text, times)
		layout = f.expect("at=noon all[]=dusk", "at_2=1 all_2[]=2").Layout
	}
}

func TestAnAddedColumnTakesAFieldInAnotherCase(t *testing.T) {
	f := newFixture(t)
	fields := append(Initial().Fields(),
		iceberg.NestedField{ID: 50, Name: "userid", Type: iceberg.PrimitiveTypes.Int32},
		iceberg.NestedField{ID: 51, Name: "a", Type: iceberg.PrimitiveTypes.Int32})
	f.open(Layout{Schema: iceberg.NewSchema(0, fields...), PartitionNames: []string{"day"}})

	f.add(f.encode(record("R", "userId", `"int"`, "A", `"int"`, "a", `"int"`, "day", `"int"`), `{"userId":1,"A":2,"a":3,"day":4}`))
	f.expect("userid=1 a=3 A_2=2 day_2=4")
}

func TestAStrayWideSchemaLeavesRoomForAnyOther(t *testing.T) {
	const widest = maxColumns - ownColumns
	f := newFixture(t)
	for _, prefix := range []string{`"a`, `"b`, `"c`} {
		text := strings.ReplaceAll(wideRecord(widest, `["null","int"]`), `:"f`, ":"+prefix)
		f.add(append(f.register(text), make([]byte, widest)...))
	}
	f.expect("", "", "...more than 2000 columns: drop unused ones")
}

func TestTheFormatSubjectTakesColumnsOnlyFromTheTopicsSubject(t *testing.T) {
	f := newFixture(t)
	f.open(Layout{Schema: Initial(), Settings: Settings{Value: "subject"}})
	f.subject = "customers-value"
	f.add(f.encode(record("Stray", "stray", `"int"`), `{"stray":1}`), []byte(envelope))
	f.subject = ""
	f.add(f.encode(record("Own", "own", `"int"`), `{"own":2}`))

	batch := f.expect("...is not known to be of the subject -value", "...names no registered schema", "own=2")
	if added := batch.Layout.Schema.NumFields() - Initial().NumFields(); added != 1 {
		t.Errorf("%d columns were added", added)
	}
}
