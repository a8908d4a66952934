package importer

import (
	"bufio"
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// figure matches numbers, amounts, dates, times, UUIDs and mail addresses. Such cells are usually data, and seldom
// column names.
var figure = regexp.MustCompile(`^(?:[-+$€£]?\d[\d.,:/ TZ+-]*[%€]?|[[:xdigit:]-]{36}|\S+@\S+\.\w+)$`)

func isFigure(cell string) bool { return figure.MatchString(strings.TrimSpace(cell)) }

func sameName(a, b string) bool { return strings.EqualFold(strings.TrimSpace(a), strings.TrimSpace(b)) }

// numberedRow is a row with the number of its first line.
type numberedRow struct {
	cells []string
	line  int
}

// rowsBelow returns the first rows of a sample that have content and begin after a line. The rows are split with the
// same settings as the reader like.
func rowsBelow(sample []byte, like *cellReader, line int) (rows []numberedRow) {
	in := &cellReader{in: bufio.NewReader(bytes.NewReader(sample)), separator: like.separator, trim: like.trim, most: MaxRecord}
	for len(rows) < 2*sampleLines {
		cells, at, err := in.row()
		if err != nil {
			break
		}
		if at > line && filled(cells) > 0 {
			rows = append(rows, numberedRow{cells, at})
		}
	}
	return rows
}

// headerWarning says why a row may not have the names of the columns, or returns "". A row that has
// figures may still be a header, such as one of years.
func headerWarning(header []string, below []numberedRow) string {
	hasFigures := slices.ContainsFunc(header, isFigure)
	for i := 0; i+1 < len(below); i++ {
		row, next := below[i].cells, below[i+1].cells
		names := !slices.ContainsFunc(row, isFigure) && filled(row) >= max(filled(header), filled(next))
		wider := filled(row) > filled(header) && filled(header[:1]) > 0 // a column of labels may have no name
		if names && (wider || (i == 0 || hasFigures) && headsFigures(below[i+1:])) {
			return fmt.Sprintf("it looks like a title: if line %d has the names, give --header-line %[1]d", below[i].line)
		}
	}

	others := slices.DeleteFunc(slices.Clone(below), func(r numberedRow) bool { return slices.Equal(r.cells, header) })
	for i, cell := range header {
		repeated := func(r numberedRow) bool { return i < len(r.cells) && r.cells[i] == cell }
		if isFigure(cell) || strings.TrimSpace(cell) != "" && slices.ContainsFunc(others, repeated) {
			return fmt.Sprintf("%q looks like data: if the table has no header, give the names with --columns", cell)
		}
	}
	return ""
}

// headsFigures reports whether all rows have figures, so that a row without any stands out.
func headsFigures(rows []numberedRow) bool {
	return !slices.ContainsFunc(rows, func(r numberedRow) bool { return !slices.ContainsFunc(r.cells, isFigure) })
}

// columnWord matches words that are common in the names of columns, and the underscore of an identifier.
var columnWord = regexp.MustCompile(`(?i)_|name|\b(?:id|key|value|code|sku|type|kind|class|category|group|status|state|` +
	`title|label|text|word|term|description|comment|note|message|subject|question|answer|url|path|file|e?mail|phone|` +
	`user|customer|author|owner|role|company|department|team|product|item|colou?r|language|address|street|city|town|` +
	`region|country|location|first|last|source|target|nom|nome|nombre|naam)s?\b`)

// standsOut reports whether anything tells a row without figures from the rows below it.
func standsOut(header []string, below []numberedRow) bool {
	if filled(header[:1]) == 0 || slices.ContainsFunc(header, columnWord.MatchString) {
		return true
	}
	if slices.ContainsFunc(below, func(r numberedRow) bool { return slices.ContainsFunc(r.cells, isFigure) }) {
		return true
	}

	// Names are often in lower or upper case throughout.
	for _, convert := range []func(string) string{strings.ToLower, strings.ToUpper} {
		differs := func(cell string) bool { return convert(cell) != cell }
		alike := func(r numberedRow) bool { return !slices.ContainsFunc(r.cells, differs) }
		if !slices.ContainsFunc(header, differs) && !slices.ContainsFunc(below, alike) {
			return true
		}
	}
	return false
}

// headerNote begins the note that says which row has not become a record.
const headerNote = "the names of the columns are taken from line "

// header uses a row as the column names. It fails if the row may be data, which the import would lose. No rule can be
// sure of that, so it also says which row it has taken, unless the user has named one of its cells as a column.
func (w *Reader) header(t *table, row numberedRow, below []numberedRow) error {
	if doubt := headerWarning(row.cells, below); doubt != "" {
		return fmt.Errorf("%s. If this line has the names, give --header-line %d", doubt, row.line)
	}

	if err := t.name(row.cells, &w.Options); err != nil || t.key >= 0 || t.at >= 0 {
		return err
	}

	if !standsOut(row.cells, below) {
		return fmt.Errorf("it looks like the other rows, and would be lost if it is data\n"+
			"If it has the names of the columns, give --header-line %d. Otherwise give them with --columns", row.line)
	}
	w.Note(fmt.Sprintf("%s%d: %.100q", headerNote, row.line, strings.Join(t.columns, ", ")))
	return nil
}

var reformatted = regexp.MustCompile(`^\d+[.,](?:0|\d+[eE]\+\d+)$`)

var summary = regexp.MustCompile(`(?i)^\s*(?:(?:grand |sub)?totals?:?|sum|\(\d+ rows?(?: affected)?\))\s*$`)

// inspectRow prints a note about each likely mistake in a data row, once for each kind of mistake.
func (w *Reader) inspectRow(t *table, row []string, line int) {
	note := func(applies bool, text string) {
		if applies && !slices.Contains(t.noted, text) {
			t.noted = append(t.noted, text)
			w.Note(fmt.Sprintf("line %d %s", line, text))
		}
	}
	padded := func(cell string) bool { return cell != strings.TrimSpace(cell) }
	switch {
	case w.Trim:
	case slices.ContainsFunc(row, spaceBeforeQuote):
		note(true, "has a space before a quote, so the quote is read as literal text: use --trim to read a quoted cell")
	case t.key >= 0 && t.key < len(row) && padded(row[t.key]):
		note(true, "has spaces around its key, which are kept: --trim removes them")
	default:
		note(slices.ContainsFunc(row, padded), "has spaces around a cell, which are kept: --trim removes them")
	}
	note(slices.Equal(row, t.columns), "repeats the names of the columns, and becomes a record: give each table a --file of its own")
	note(t.key >= 0 && t.key < len(row) && reformatted.MatchString(row[t.key]),
		"has a key like 12.0 or 1.2E+15, which is kept: if a spreadsheet has changed it, save the column as text")
	note(summary.MatchString(row[0]), "looks like a total, and becomes a record: remove it if it is not data")
	note(len(row) < len(t.columns), "has fewer cells than there are columns: the others count as empty")
}

func spaceBeforeQuote(cell string) bool {
	return !strings.HasPrefix(cell, `"`) && strings.HasPrefix(strings.TrimSpace(cell), `"`)
}
