package importer

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config/charset"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

// preview returns the records of an input as JSON, and the notes other than the headerNote.
func preview(t *testing.T, input string, edit func(*Options)) (records []string, notes string, err error) {
	t.Helper()
	w := &Reader{Options: Options{Format: CSV}}
	w.Note = func(text string) {
		if !strings.HasPrefix(text, headerNote) {
			notes += text + "\n"
		}
	}
	if edit != nil {
		edit(&w.Options)
	}
	w.Send = func(r *kgo.Record) error {
		if w.sent <= w.Skip {
			return nil
		}
		m := notation.Message{Partition: r.Partition, Timestamp: r.Timestamp, Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			m.Headers = append(m.Headers, notation.MessageHeader(h))
		}
		line, err := json.Marshal(notation.NewRecord(&m))
		records = append(records, string(line))
		return err
	}
	if err = w.Check(); err == nil {
		err = w.ReadAll(pipe(input))
	}
	return records, notes, err
}

// pipe returns a text as a pipe may: its first line arrives alone.
func pipe(text string) io.Reader {
	n := strings.IndexByte(text, '\n') + 1
	return io.MultiReader(strings.NewReader(text[:n]), strings.NewReader(text[n:]))
}

func TestTablesAsPeopleSaveThem(t *testing.T) {
	const want = `{\"id\":\"007\",\"name\":\"Zoë, \\\"Z\\\"\",\"price\":\"12,50\"}`
	for name, input := range map[string]string{
		"commas":                "id,name,price\n007,\"Zoë, \"\"Z\"\"\",\"12,50\"\n",
		"semicolons":            "id;name;price\r\n007;\"Zoë, \"\"Z\"\"\";12,50\r\n",
		"tabs":                  "id\tname\tprice\n007\t\"Zoë, \"\"Z\"\"\"\t12,50\n",
		"no newline at the end": "id;name;price\n007;\"Zoë, \"\"Z\"\"\";12,50",
		"byte-order mark":       "\ufeffid;name;price\n007;\"Zoë, \"\"Z\"\"\";12,50\n",
		"a title row":           "Prices of 2026;;\n;;\nid;name;price\n007;\"Zoë, \"\"Z\"\"\";12,50\n;;\n",
		"a title alone":         "Prices of 2026\nid;name;price\n007;\"Zoë, \"\"Z\"\"\";12,50\n",
		"cells behind the last": "id;name;price;;\n007;\"Zoë, \"\"Z\"\"\";12,50;;\n",
	} {
		got, _, err := preview(t, input, nil)
		if err != nil || len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestColumnsBecomeKeyAndTime(t *testing.T) {
	const input = "id,at,text\n1,2026-01-31T12:00:00Z,\"two\nlines\"\n2,1769860800000,\n,1769860800,x\n"
	got, _, err := preview(t, input, func(p *Options) { p.KeyColumn, p.TimeColumn, p.Null = "id", "at", true })
	if err != nil || len(got) != 3 || !strings.Contains(got[0], `"key":"1"`) || !strings.Contains(got[0], `two\\nlines`) ||
		!strings.Contains(got[2], `"key":null`) {
		t.Errorf("%q, %v", got, err)
	}
	for _, line := range got {
		if !strings.Contains(line, `"timestamp":"2026-01-31T12:00:00Z"`) {
			t.Error(line)
		}
	}
	got, _, err = preview(t, "a;b\nc;d\n", func(p *Options) { p.Columns, p.KeyColumn = []string{"x", "y"}, "x" })
	if err != nil || len(got) != 2 || !strings.Contains(got[0], `{\"x\":\"a\",\"y\":\"b\"}`) {
		t.Errorf("without a header: %q, %v", got, err)
	}
	got, _, err = preview(t, "n\n1\n2\n3\n4\n5\n6\n7\n8\n", func(p *Options) { p.Skip = 1 })
	if err != nil || len(got) != 7 || !strings.Contains(got[0], `{\"n\":\"2\"}`) {
		t.Errorf("behind the first: %q, %v", got, err)
	}
}

// Each of these tables has a separator of another kind in its cells.
func TestTheSeparatorIsTheOneThatAllRowsHave(t *testing.T) {
	for input, want := range map[string]string{
		"lat;lon\n52,5;13,4\n48,1;11,6\n":                `{"lat":"52,5","lon":"13,4"}`,
		"Places, 2026\nlat\tlon\n52,5\t13,4\n1,1\t2,2\n": `{"lat":"52,5","lon":"13,4"}`,
		"price, net;n\n1,5;2\n":                          `{"price, net":"1,5","n":"2"}`,
		"id,tags,note\n1,a;b;c;d\n2,a;b;c;d,x\n":         `{"id":"1","tags":"a;b;c;d","note":""}`,
		"id,text\n1,\"a;b\nc;d\ne;f\"\n":                 `{"id":"1","text":"a;b\nc;d\ne;f"}`,
		"sep=;\r\nsize;n\r\n5\" disk;1\r\n":              `{"size":"5\" disk","n":"1"}`,
		"name\tn\n\"Big\" apple\t1\n\"Red\" pear\t2\n":   `{"name":"\"Big\" apple","n":"1"}`,
	} {
		if got, _, err := preview(t, input, nil); err != nil || len(got) == 0 || valueOf(t, got[0]) != want {
			t.Errorf("%q: %q, %v", input, got, err)
		}
	}
	got, _, err := preview(t, "52,5;13,4\n", func(p *Options) { p.Columns = []string{"lat", "lon"} })
	if err != nil || len(got) != 1 || valueOf(t, got[0]) != `{"lat":"52,5","lon":"13,4"}` {
		t.Errorf("without a header: %q, %v", got, err)
	}
}

func TestTheSeparatorCanBeGiven(t *testing.T) {
	got, _, err := preview(t, "price\n12,50\n", func(p *Options) { p.CellSeparator = ";" })
	if err != nil || len(got) != 1 || valueOf(t, got[0]) != `{"price":"12,50"}` {
		t.Errorf("%q, %v", got, err)
	}
}

func TestAQuoteThatNeverEndsTakesBoundedMemory(t *testing.T) {
	in := &cellReader{in: bufio.NewReader(strings.NewReader(`"` + strings.Repeat("x\n", 100))), separator: ',', most: 100}
	if _, _, err := in.row(); err == nil || !strings.Contains(err.Error(), "too long") {
		t.Error(err)
	}
}

// Every table that package csv writes is read as it was.
func FuzzCellsAreReadAsWritten(f *testing.F) {
	f.Add("a", `"`, "b,\"c\"\n")
	f.Add("", `""`, "")
	f.Add(" x ", "a\r\nb", "\r")
	f.Fuzz(func(t *testing.T, a, b, c string) {
		var text bytes.Buffer
		want := [][]string{{a, b, c}, {c, a}}
		if err := csv.NewWriter(&text).WriteAll(want); err != nil {
			t.Fatal(err)
		}
		in := &cellReader{in: bufio.NewReader(&text), separator: ',', most: MaxRecord}
		for _, cells := range want {
			if got, _, err := in.row(); err != nil || !slices.Equal(got, cells) {
				t.Errorf("%q, %v, want %q", got, err, cells)
			}
		}
	})
}

func TestALineWithABadByteIsNotWrittenInPart(t *testing.T) {
	got, _, err := preview(t, "a\nb\xe4c\n", func(p *Options) { p.Format, p.Encoding = Lines, charset.UTF8 })
	if err == nil || !strings.Contains(err.Error(), "line 2 is not utf-8") || len(got) != 1 {
		t.Errorf("%q, %v", got, err)
	}
}

func valueOf(t *testing.T, previewed string) string {
	t.Helper()
	var r struct{ Value string }
	if err := json.Unmarshal([]byte(previewed), &r); err != nil {
		t.Fatal(err)
	}
	return r.Value
}

// A table is refused at its first bad row. The rows before it are read as in a sound table.
func TestTablesThatAreRefused(t *testing.T) {
	for _, c := range []struct {
		input, timeColumn, says string
		before                  int // the number of records
	}{
		{"a,b\n1,2\n1,2,3\n", "", "line 3: it has 3 cells, and there are 2 columns", 1},
		{"a,a\n1,2\n", "", `two columns are called "a"`, 0},
		{"id,b\n1,2\n", "at", `there is no column "at" for --time-column; the columns are id, b`, 0},
		{"at\nlast tuesday\n", "at", `line 2: column "at": "last tuesday" is not a time`, 0},
		{"at\n20260131\n", "at", `"20260131" is not a time`, 0},
		{"at\n46053\n", "at", `"46053" is not a time`, 0},
		{"at\n1769860800000000\n", "at", "is not a time", 0},
		{"a;b\n1;ä\n2;\xe4\n", "", "line 3 is not utf-8", 0},
		{"a,b\n1,2\n1,2\n1,2\n1,2\n1,\x93\n", "", "line 6 is not utf-8: save the file as UTF-8, or name its", 4},
		{"a,b\n1,2\n3,\"x\n4,y\n", "", "line 3: a quoted cell has no closing quote", 1},
		{"a,b\n1,\"x\n2,\"y\"\n3,z\n", "", "line 2: a quoted cell has no closing quote", 0},
		{"price\n12,50\n13,20\n", "", "line 2: it has numbers instead of the names", 0},
		{"PK\x03\x04\x14\x00", "", "workbook", 0},
		{"a\x00,\x00b\x00\n\x001\x00,\x002\x00", "", "not a table in UTF-8", 0},
	} {
		got, _, err := preview(t, c.input, func(p *Options) { p.TimeColumn = c.timeColumn })
		if err == nil || !strings.Contains(err.Error(), c.says) || len(got) != c.before || c.before > 0 && !strings.HasPrefix(valueOf(t, got[0]), `{"a":"1",`) {
			t.Errorf("%.40q: %.80q, %v, want %s", c.input, got, err, c.says)
		}
	}
}

// --skip passes over a row that is refused, such as one with the names of the columns.
func TestSkippedRowsMayBeBad(t *testing.T) {
	got, _, err := preview(t, "a,a\n1,2026-01-31\n", func(p *Options) { p.Columns, p.TimeColumn, p.Skip = []string{"a", "at"}, "at", 1 })
	if err != nil || len(got) != 1 {
		t.Errorf("%q, %v", got, err)
	}
}

// The rows of a table with one column look like titles if one of its cells has a separator.
func TestRowsAreNotTakenForTitles(t *testing.T) {
	for _, input := range []string{"name\nann\nbob\nx;y\nz\n", "name\nann, bob\n", "name;\nann;\nbob;\n"} {
		if got, _, err := preview(t, input, nil); err == nil || !strings.Contains(err.Error(), "--cell-separator") || len(got) > 0 {
			t.Errorf("%q: %q, %v", input, got, err)
		}
	}
	semicolon := func(p *Options) { p.CellSeparator = ";" }
	if got, _, err := preview(t, "name;\nann;\nbob;\n", semicolon); err == nil || !strings.Contains(err.Error(), "--columns") {
		t.Errorf("only titles: %q, %v", got, err)
	}
	if got, _, err := preview(t, "one\ntwo\nthree\na;b\n1;2\n", semicolon); err != nil || len(got) != 1 {
		t.Errorf("many titles: %q, %v", got, err)
	}
	// The column of row numbers often has no name.
	if got, _, err := preview(t, ",name\n0,ann\n1,bob\n", nil); err != nil || len(got) != 2 || valueOf(t, got[0]) != `{"column 1":"0","name":"ann"}` {
		t.Errorf("a column without a name: %q, %v", got, err)
	}
	if got, _, err := preview(t, ",,sum\nann,may,1\nbob,june,2\n", nil); err != nil || len(got) != 2 {
		t.Errorf("two columns without names: %q, %v", got, err)
	}
}

func TestAHeaderThatRepeatsTheGivenColumnsIsNoRecord(t *testing.T) {
	const input = "id,Name\n1,Ann\n"
	columns := []string{"id", "name"}

	got, _, err := preview(t, input, func(p *Options) { p.Columns = columns })
	if err == nil || !strings.Contains(err.Error(), "--header-line 1") || len(got) != 0 {
		t.Errorf("%q, %v", got, err)
	}

	got, _, err = preview(t, input, func(p *Options) { p.Columns, p.HeaderLine = columns, 1 })
	if err != nil || len(got) != 1 {
		t.Errorf("with --header-line: %q, %v", got, err)
	}
}
