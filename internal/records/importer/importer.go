// Package importer reads records from text, CSV and JSON files. Its messages refer to the flags of chronik
// produce.
//
// Scripts rely on an input always producing the same bytes. So if an input is probably being misread, the
// importer only prints a note with the cause and the flag that fixes it. The records change only with that
// flag.
//
// A table is CSV input. Its header is the row of column names, and a title is a line of text above the header. The
// sample is the first few lines of a table, from which its separator and header are detected.
package importer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config/charset"
)

// MaxRecord is the size of the largest line, row or object, in bytes.
const MaxRecord = 16 << 20

// The values of Options.Format.
const (
	Lines   = "lines"
	CSV     = "csv"
	JSON    = "json"    // whole records, as chronik consume or kcat prints them
	Objects = "objects" // JSON values, one after another or in an array
)

// Encodings are the usual values of Options.Encoding. The other names of IANA and of HTML work too.
var Encodings = []string{charset.UTF8, "utf-16le", "utf-16be", "windows-1250", "windows-1251", "windows-1252",
	"iso-8859-2", "iso-8859-15", "cp437", "cp850", "macintosh", "koi8-r", "shift_jis", "gbk", "big5", "euc-kr"}

// nameTheEncoding is the advice for an input that is not text in the expected encoding.
const nameTheEncoding = "name its encoding, such as --encoding windows-1252 or utf-16le"

// Options are the flags of chronik produce that say how the input is read.
type Options struct {
	Files                 []string
	Format, Encoding      string
	Key, KeySeparator     string
	Whole, Null, Raw      bool
	CRLF, SkipBlank       bool
	Columns               []string
	CellSeparator         string
	HeaderLine            int // from 1; 0 finds it
	Trim                  bool
	KeyColumn, TimeColumn string
	TimeFormat            string
	Skip                  int
}

// Check completes the options, and refuses those that contradict each other.
func (o *Options) Check() error {
	o.Format, o.Encoding = strings.ToLower(o.Format), strings.ToLower(o.Encoding)
	if (o.KeyColumn != "" || o.TimeColumn != "") && (o.Format == Lines || o.Format == JSON) {
		o.Format = Objects
	}
	switch {
	case !slices.Contains([]string{Lines, CSV, JSON, Objects}, o.Format):
		return fmt.Errorf("--input is lines, csv, objects or json, not %q", o.Format)
	case o.Encoding != "" && !charset.Known(o.Encoding):
		return fmt.Errorf("--encoding %q is unknown: leave it out for UTF-8, or name one such as %s", o.Encoding, strings.Join(Encodings, ", "))
	case o.Encoding != "" && (o.Raw || o.Whole):
		return errors.New("--encoding is for text: leave it out with --raw and --whole")
	case (o.Format == CSV || o.Format == Objects) && (o.KeySeparator != "" || o.Whole || o.Raw):
		return errors.New("tables and objects have fields: leave out --key-separator, --whole and --raw, and name the key with --key-column")
	case o.Format != CSV && (o.Columns != nil || o.CellSeparator != "" || o.HeaderLine != 0 || o.Trim):
		return errors.New("--columns, --cell-separator, --header-line and --trim need --input csv")
	case len(o.CellSeparator) > 1 || o.CellSeparator >= "\x80" || strings.ContainsAny(o.CellSeparator, "\"\r\n"):
		return errors.New("--cell-separator is one ASCII character, and no quote or line end")
	case (o.Format == CSV || o.Format == JSON) && (o.CRLF || o.SkipBlank):
		return errors.New("--crlf and --skip-blank are for lines")
	case o.KeyColumn != "" && o.Key != "":
		return errors.New("give either --key or --key-column")
	case o.TimeFormat != "" && o.TimeColumn == "":
		return errors.New("--time-format needs --time-column")
	case o.Skip < 0:
		return errors.New("--skip is a number of records")
	case o.HeaderLine < 0:
		return errors.New("--header-line is the number of a line, from 1")
	case o.Whole && len(o.Files) == 0:
		return errors.New("--whole needs files: name them with --file")
	case o.Format == JSON && (o.Key != "" || o.KeySeparator != "" || o.Whole || o.Null || o.Raw):
		return errors.New("--input json defines each record: leave out --key, --key-separator, --whole, --null and --raw")
	}
	_, err := timeReader(o.TimeFormat, time.Local)
	return err
}

// Reader reads the input that checked options describe.
type Reader struct {
	Options
	// Note receives remarks about the input. The same remark may be passed more than once.
	Note func(string)
	// Send receives each record and owns it. An error from Send stops the import. Send is also called for the records
	// that Skip leaves out, possibly with nil.
	Send func(*kgo.Record) error

	sent     int
	readTime func(string) (time.Time, error)
}

func (w *Reader) send(r *kgo.Record) error {
	w.sent++
	return w.Send(r)
}

// ReadAll sends the records of the files, or of standard input if there are none.
func (w *Reader) ReadAll(stdin io.Reader) (err error) {
	if w.readTime, err = timeReader(w.TimeFormat, time.Local); err != nil {
		return err
	}
	if len(w.Files) == 0 {
		return w.read(stdin)
	}
	for _, name := range w.Files {
		if err := w.file(name); err != nil {
			return err
		}
	}
	return nil
}

func (w *Reader) file(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if !w.Whole {
		if err := w.read(f); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	}
	value, err := io.ReadAll(io.LimitReader(f, MaxRecord+1))
	if err != nil {
		return err
	}
	if len(value) > MaxRecord {
		return fmt.Errorf("%s is too large for a record: the limit is %d bytes", name, MaxRecord)
	}
	return w.send(&kgo.Record{Key: w.key(), Value: w.orNull(value)})
}

// stickyReader keeps returning its first error. Otherwise the error could be lost: Peek on a bufio.Reader consumes it,
// and a connection that was reset reports a normal end of input afterwards.
type stickyReader struct {
	in  io.Reader
	err error
}

// Read implements io.Reader.
func (s *stickyReader) Read(p []byte) (n int, err error) {
	if s.err == nil {
		n, s.err = s.in.Read(p)
	}
	return n, s.err
}

// read sends the records of an input.
func (w *Reader) read(r io.Reader) error {
	r = &stickyReader{in: r}
	switch {
	case w.Raw:
	case w.Format == Lines || w.Format == JSON: // Lines and kcat's records may be binary.
		r = charset.NewReader(r, cmp.Or(w.Encoding, charset.Any))
	default:
		r = charset.NewReader(r, cmp.Or(w.Encoding, charset.UTF8))
	}

	err := w.parse(r)
	if errors.As(err, new(charset.Error)) {
		return fmt.Errorf("%w, or %s", err, nameTheEncoding)
	}
	return err
}

// parse sends the records of a text.
func (w *Reader) parse(r io.Reader) error {
	switch w.Format {
	case JSON:
		return w.values(r, printed, "record %d is not as chronik consume -o json prints it: %w")
	case Objects:
		return w.values(r, w.object, "object %d: %w")
	case CSV:
		return w.rows(r)
	}
	return w.lines(r)
}

func (w *Reader) key() []byte {
	if w.Key == "" {
		return nil
	}
	return []byte(w.Key)
}

// orNull returns nil for an empty key or value if --null asks for it.
func (w *Reader) orNull(b []byte) []byte {
	if w.Null && len(b) == 0 {
		return nil
	}
	return b
}
