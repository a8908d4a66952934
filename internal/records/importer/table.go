package importer

import (
	"bufio"
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config/charset"
)

// table turns the rows of a table into records. Each value is a JSON object with the text of the
// cells, by column. The text stays as it is: numbers keep their leading zeros and decimal commas.
type table struct {
	columns []string // nil until the row with the names has come
	cells   int      // the number of cells in most rows
	key, at int      // the indexes of the key and timestamp columns; -1: none
	noted   []string // see inspectRow

	text    bytes.Buffer // the JSON of the last row
	encoder jsontext.Encoder
}

// rows sends a record for each row of a CSV table: RFC 4180, and the variants that spreadsheets
// write.
func (w *Reader) rows(r io.Reader) error {
	above := max(w.HeaderLine-1, 0)
	buffered, sample, err := openTable(r, above)
	if err != nil {
		return err
	}
	separator, cells := tableForm(sample, len(w.Columns))
	if w.CellSeparator != "" {
		separator = w.CellSeparator[0]
		cells, _, _ = countCells(sample, separator)
	}
	t := &table{cells: cells}
	if w.Columns != nil {
		if err := t.name(w.Columns, &w.Options); err != nil {
			return err
		}
	}
	in := &cellReader{in: buffered, separator: separator, most: MaxRecord, trim: w.Trim, lines: above}
	titled, doubtful := false, w.CellSeparator == "" && mostlyTitles(sample, separator)
	mayBeHeader := w.Columns != nil && w.HeaderLine == 0 // true until the first row has come
	for {
		row, line, err := in.row()
		if line == w.HeaderLine && (errors.Is(err, io.EOF) || err == nil && filled(row) == 0) {
			return fmt.Errorf("line %d is empty, and --header-line names it", line)
		}
		if errors.Is(err, io.EOF) {
			if titled && t.columns == nil {
				return errors.New("all rows look like titles: name the columns with --columns, and leave out a row of names with --skip 1")
			}
			return nil
		}
		switch {
		case errors.As(err, new(charset.Error)): // it names its line
			return err
		case err != nil, filled(row) == 0:
		case line == w.HeaderLine:
			if t.columns == nil { // --columns replaces the names
				err = t.name(row, &w.Options)
			}
		case t.columns != nil && w.sent < w.Skip: // a skipped row need not be well-formed
			mayBeHeader = false
			if err := w.send(nil); err != nil {
				return err
			}
		case mayBeHeader && slices.EqualFunc(row, t.columns, sameName):
			err = fmt.Errorf("it has the names of --columns, and would become a record: give --header-line %d", line)
		case t.columns != nil:
			mayBeHeader = false
			w.inspectRow(t, row, line)
			var rec *kgo.Record
			if rec, err = t.record(row, w); err == nil {
				if err := w.send(rec); err != nil {
					return err
				}
			}
		case t.cells > 1 && likeTitle(row) && doubtful:
			err = fmt.Errorf("it may be a title, or name the only column: give --cell-separator, %q behind a title, "+
				"or else a character that the table lacks", separator)
		case t.cells > 1 && likeTitle(row):
			titled = true
			w.Note(fmt.Sprintf("line %d is taken for a title, and left out: %s", line, strings.TrimSpace(strings.Join(row, " "))))
		case !slices.ContainsFunc(row, func(cell string) bool { return strings.Trim(cell, "0123456789+-., ") != "" }):
			err = errors.New("it has numbers instead of the names of the columns: give the names with --columns, or the separator with --cell-separator")
		default:
			err = w.header(t, numberedRow{row, line}, rowsBelow(sample, in, line))
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", line, err)
		}
	}
}

// filled counts the cells that are not blank.
func filled(row []string) (n int) {
	for _, cell := range row {
		if strings.TrimSpace(cell) != "" {
			n++
		}
	}
	return n
}

// likeTitle reports whether a row may be a title above a table. Blank cells followed by a name are not a
// title, because the first columns, which label the rows, are often unnamed.
func likeTitle(row []string) bool {
	return filled(row) == 1 && (len(row) == 1 || filled(row[len(row)-1:]) == 0)
}

// mostlyTitles reports whether at least half of a sample's rows look like titles. Then they may be
// the rows of a table with one column.
func mostlyTitles(sample []byte, separator byte) bool {
	in := &cellReader{in: bufio.NewReader(bytes.NewReader(sample)), separator: separator, most: MaxRecord}
	titles, others := 0, 0
	for {
		switch row, _, err := in.row(); {
		case err != nil:
			return titles >= others
		case likeTitle(row):
			titles++
		case filled(row) > 0:
			others++
		}
	}
}

// name sets the names of the columns, and finds the columns with the key and the time.
func (t *table) name(columns []string, p *Options) error {
	for len(columns) > 1 && strings.TrimSpace(columns[len(columns)-1]) == "" {
		columns = columns[:len(columns)-1] // spreadsheets add separators for cells that were used once
	}
	t.columns = make([]string, len(columns))
	taken := make(map[string]bool, len(columns))
	for i, c := range columns {
		if t.columns[i] = strings.TrimSpace(c); t.columns[i] == "" {
			t.columns[i] = "column " + strconv.Itoa(i+1)
		}
		if taken[t.columns[i]] {
			return fmt.Errorf("two columns are called %q: name all columns with --columns, and leave out this row with --skip 1", t.columns[i])
		}
		taken[t.columns[i]] = true
	}
	find := func(flag, column string) (int, error) {
		i := slices.Index(t.columns, column)
		if i < 0 {
			i = slices.IndexFunc(t.columns, func(c string) bool { return strings.EqualFold(c, column) })
		}
		if i < 0 && column != "" {
			return i, fmt.Errorf("there is no column %q for %s; the columns are %s", column, flag, strings.Join(t.columns, ", "))
		}
		return i, nil
	}
	var err, other error
	t.key, err = find("--key-column", p.KeyColumn)
	t.at, other = find("--time-column", p.TimeColumn)
	return errors.Join(err, other)
}

// record returns the record of a row. Missing cells at the end of the row count as empty.
func (t *table) record(row []string, w *Reader) (*kgo.Record, error) {
	for len(row) > len(t.columns) && row[len(row)-1] == "" {
		row = row[:len(row)-1]
	}
	if len(row) > len(t.columns) && slices.ContainsFunc(row, spaceBeforeQuote) {
		return nil, errors.New("a space before a quote splits a cell: give --trim")
	}
	if len(row) > len(t.columns) {
		return nil, fmt.Errorf("it has %d cells, and there are %d columns: a cell that contains the separator needs quotes around it", len(row), len(t.columns))
	}
	row = append(row, make([]string, len(t.columns)-len(row))...)
	rec := &kgo.Record{Key: w.key(), Value: t.object(row)}
	if t.key >= 0 {
		rec.Key = w.orNull([]byte(row[t.key]))
	}
	if t.at >= 0 {
		at, err := w.timeOf(row[t.at])
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", t.columns[t.at], err)
		}
		rec.Timestamp = at
	}
	return rec, nil
}

// object returns the JSON of a row that has a cell for each column.
func (t *table) object(row []string) []byte {
	t.text.Reset()
	t.encoder.Reset(&t.text, lenient, jsontext.EscapeForJS(true))

	// The encoder accepts all strings, and the buffer can't fail.
	_ = t.encoder.WriteToken(jsontext.BeginObject)
	for i, cell := range row {
		_ = t.encoder.WriteToken(jsontext.String(t.columns[i]))
		_ = t.encoder.WriteToken(jsontext.String(cell))
	}
	_ = t.encoder.WriteToken(jsontext.EndObject)

	return bytes.Clone(bytes.TrimSuffix(t.text.Bytes(), []byte("\n")))
}
