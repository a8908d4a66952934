package importer

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config/charset"
)

const (
	// sampleLines is how many lines of a table must have arrived before its separator is chosen.
	sampleLines = 5
	// sampleBytes is the most that is read of a table to choose its separator.
	sampleBytes = 64 << 10
	// separators are the delimiters that spreadsheets and databases write. If two fit equally well, the earlier one is
	// chosen, because it is less likely to occur in a cell's text.
	separators = "\t;|,"
)

var errQuote = errors.New(`a quoted cell has no closing quote: write "" for a quote within quotes`)

// cellReader splits a text into rows and cells, following RFC 4180. A quote inside an unquoted cell is literal text.
// Package csv allows that only in a mode that also allows unterminated quotes, which merge the following rows into one
// cell.
type cellReader struct {
	in        *bufio.Reader
	separator byte
	most      int  // the maximum size of a row, in bytes
	trim      bool // spaces around a cell are no part of it

	lines int // the number of complete lines read
	size  int // the bytes of the present row so far
}

// row returns the next row, and the number of its first line. The error is io.EOF after the last.
func (r *cellReader) row() (cells []string, line int, err error) {
	line, r.size = r.lines+1, 0
	if _, err := r.in.Peek(1); err != nil {
		return nil, line, err
	}
	for more := true; more; {
		var cell string
		if cell, more, err = r.cell(); err != nil {
			return nil, line, err
		}
		cells = append(cells, cell)
	}
	return cells, line, nil
}

// cell returns the next cell, and whether its row has more.
func (r *cellReader) cell() (text string, more bool, err error) {
	var raw []byte
	open, closed := false, 0 // closed is the length of raw behind the latest closing quote
	for {
		b, err := r.next()
		ended := errors.Is(err, io.EOF)
		switch {
		case ended && open:
			return "", false, fmt.Errorf("%w (%w)", errQuote, io.ErrUnexpectedEOF)
		case err != nil && !ended:
			return "", false, err
		case ended || !open && (b == r.separator || b == '\n'):
			if more = !ended && b == r.separator; !more {
				raw = bytes.TrimSuffix(raw, []byte("\r"))
			}
			text, err := r.unquote(raw, closed)
			return text, more, err
		}
		if r.trim && len(raw) == 0 && (b == ' ' || b == '\t') {
			continue
		}
		if b == '"' && open {
			open, closed = false, len(raw)+1
		} else if b == '"' && len(raw) == closed { // the first quote, or the second one of a pair
			open = true
		}
		raw = append(raw, b)
	}
}

// unquote returns the text of a cell in which raw[:quoted] is enclosed in quotes. If other text follows the closing
// quote, the quotes are literal text, because some databases never quote the cells that they export.
func (r *cellReader) unquote(raw []byte, quoted int) (string, error) {
	switch {
	case quoted > 0 && len(bytes.TrimSpace(raw[quoted:])) == 0:
		return strings.ReplaceAll(string(raw[1:quoted-1]), `""`, `"`), nil
	case bytes.ContainsAny(raw[:quoted], "\n"+string(r.separator)):
		return "", errQuote
	case r.trim:
		raw = bytes.TrimSpace(raw)
	}
	return string(raw), nil
}

func (r *cellReader) next() (byte, error) {
	if r.size++; r.size > r.most {
		return 0, fmt.Errorf("the row is too long for a record, or a quote does not end: the limit is %d bytes", r.most)
	}
	b, err := r.in.ReadByte()
	if b == '\n' {
		r.lines++
	}
	return b, err
}

var errReturns = errors.New("the lines end in a carriage return alone")

// returnsAsNewlines converts carriage returns to newlines, for files in Excel's "CSV (Macintosh)" format.
type returnsAsNewlines struct{ io.Reader }

func (r returnsAsNewlines) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	for i, b := range p[:n] {
		if b == '\r' {
			p[i] = '\n'
		}
	}
	return n, err
}

// openTable returns a table without its first lines, and a sample of it.
func openTable(r io.Reader, above int) (*bufio.Reader, []byte, error) {
	in := bufio.NewReaderSize(r, sampleBytes)
	if _, err := tableSample(in); errors.Is(err, errReturns) {
		in = bufio.NewReaderSize(returnsAsNewlines{in}, sampleBytes)
	}
	for above > 0 {
		b, err := in.ReadByte()
		if err != nil {
			return nil, nil, fmt.Errorf("the input ends before --header-line: %w", err)
		}
		if b == '\n' {
			above--
		}
	}
	sample, err := tableSample(in)
	return in, sample, err
}

// tableSample returns the first lines of a table, and leaves them in the reader. It refuses a text
// that can't be a table.
func tableSample(in *bufio.Reader) ([]byte, error) {
	var sample []byte
	var err error // the next read returns it again
	for err == nil && bytes.Count(sample, []byte("\n")) < sampleLines {
		_, err = in.Peek(len(sample) + 1)
		sample, _ = in.Peek(in.Buffered())
	}
	first, _, _ := bytes.Cut(sample, []byte("\n"))
	end := bytes.LastIndexByte(sample, '\n')
	switch {
	case bytes.HasPrefix(first, []byte("PK\x03\x04")), bytes.HasPrefix(first, []byte("ÐÏ\x11à")):
		return nil, errors.New("the input is a workbook or an archive: save the sheet as CSV in UTF-8")
	case bytes.IndexByte(first, 0) >= 0:
		return nil, errors.New("the input is not a table in UTF-8: save it as CSV in UTF-8, or " + nameTheEncoding)
	case end < 0 && bytes.IndexByte(bytes.TrimSpace(first), '\r') >= 0:
		return nil, errReturns
	case errors.As(err, new(charset.Error)): // The lines before it may be too few to find the header.
		return nil, err
	case end >= 0 && !errors.Is(err, io.EOF):
		return sample[:end+1], nil
	}
	return sample, nil
}

// tableForm chooses the separator of a table, and returns the number of cells in most rows. columns
// is the number of columns, 0 if it is not known.
//
// The separator is the one that the fewest rows lack. The number of its occurrences only decides
// between equals: rows with decimal commas have more commas than semicolons.
func tableForm(sample []byte, columns int) (separator byte, cells int) {
	separator, cells = ',', 1
	var best []int
	for _, sep := range []byte(separators) {
		n, count, lacking := countCells(sample, sep)
		if n == 0 {
			continue
		}
		fits := 0
		if n == columns {
			fits = 1
		}
		if score := []int{-lacking, fits, count, n}; best == nil || slices.Compare(score, best) > 0 {
			separator, cells, best = sep, n, score
		}
	}
	return separator, cells
}

// countCells returns the most frequent number of cells in the rows that have a separator, and how
// many rows have that number. lacking counts the rows without the separator.
func countCells(sample []byte, separator byte) (cells, count, lacking int) {
	in := &cellReader{in: bufio.NewReader(bytes.NewReader(sample)), separator: separator, most: MaxRecord}
	rows := map[int]int{} // by number of cells
	for {
		row, _, err := in.row()
		n := len(row)
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF): // the sample may end in a cell
			return cells, count, lacking
		case err != nil:
			return cells, count, lacking + 1
		case n > 1:
			if rows[n]++; rows[n] > count {
				cells, count = n, rows[n]
			}
		case strings.TrimSpace(row[0]) != "":
			lacking++
		}
	}
}
