package command

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/table"
)

// A terminal's progress line is redrawn once in terminalInterval at most. A log gets a line once in logInterval, and only
// while there is a backlog.
const (
	terminalInterval = 200 * time.Millisecond
	logInterval      = 10 * time.Second
)

// display implements table.Observer for a terminal or a log.
type display struct {
	out      io.Writer
	terminal bool
	// suggestQuery prints a query for DuckDB after the next commit with rows.
	suggestQuery bool

	shown     time.Time // when the progress was last due
	read      int64     // the rows that were read by then
	undecoded int64     // as of the last commit
	drawn     int       // the length of the progress line that is on the terminal
}

func newDisplay(out io.Writer) *display {
	d := &display{out: out, shown: time.Now()}
	if f, ok := printable.Raw(out).(*os.File); ok {
		info, err := f.Stat()
		d.terminal = err == nil && info.Mode()&os.ModeCharDevice != 0
	}
	return d
}

func (d *display) erase() {
	if d.drawn > 0 {
		fmt.Fprintf(printable.Raw(d.out), "\r%*s\r", d.drawn, "")
		d.drawn = 0
	}
}

// Note implements table.Observer.
func (d *display) Note(text string) {
	d.erase()
	fmt.Fprintln(d.out, text)
}

// Reading implements table.Observer.
func (d *display) Reading(p table.Progress) {
	elapsed := time.Since(d.shown)
	if elapsed < terminalInterval || !d.terminal && elapsed < logInterval {
		return
	}
	read := p.Rows + p.Pending
	rate := float64(max(read-d.read, 0)) / elapsed.Seconds()
	d.shown = time.Now()
	d.read = read
	text := fmt.Sprintf("read %s (%.0f/s), %d uncommitted, lag %d", counted(read, "row"), rate, p.Pending, p.Lag)
	switch {
	case d.terminal:
		d.erase()
		d.drawn, _ = fmt.Fprint(d.out, text)
	case p.Lag > 0 && rate > 0:
		d.Note(text)
	}
}

// Committed implements table.Observer.
func (d *display) Committed(rows int64, p table.Progress) {
	if rows == 0 {
		return
	}
	d.Note(describeCommit(rows, p.Undecoded-d.undecoded, p))
	d.undecoded = p.Undecoded
	if d.suggestQuery {
		d.suggestQuery = false
		d.Note("query it in DuckDB: " + duckDBQuery(p.Location))
	}
}

func describeCommit(rows, undecoded int64, p table.Progress) string {
	text := fmt.Sprintf("committed %s, the table has %d, lag %d", counted(rows, "row"), p.TableRows, p.Lag)
	if undecoded > 0 {
		text += fmt.Sprintf("; %d could not be decoded, and the column _error says why", undecoded)
	}
	return text
}

// duckDBQuery returns a query for a table in a local directory.
func duckDBQuery(location string) string {
	path := strings.TrimPrefix(location, "file://")
	if len(path) > 2 && path[2] == ':' {
		path = path[1:] // A path on Windows begins with its drive.
	}
	return fmt.Sprintf("SELECT * FROM iceberg_scan('%s') LIMIT 10;", strings.ReplaceAll(path, "'", "''"))
}

func counted(n int64, unit string) string {
	if n == 1 {
		return "1 " + unit
	}
	return fmt.Sprintf("%d %ss", n, unit)
}
