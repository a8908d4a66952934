package importer

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

func (w *Reader) lines(r io.Reader) error {
	in := bufio.NewScanner(r)
	in.Buffer(make([]byte, 64<<10), MaxRecord)
	in.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		return untilNewline(data, atEOF && in.Err() == nil) // a line that an error cuts short is no record
	})
	for n := 1; in.Scan(); n++ {
		line := bytes.Clone(in.Bytes())
		if n == 1 && !w.Raw {
			w.inspect(line)
		}
		if w.CRLF {
			line = bytes.TrimSuffix(line, []byte("\r"))
		}
		if blank := len(bytes.TrimSpace(line)) == 0; blank && w.SkipBlank {
			continue
		} else if blank && !w.Raw && !w.Null {
			w.Note("blank lines count as records: --skip-blank leaves them out")
		}
		if w.Encoding == "" && !w.Raw && (!utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0) {
			w.Note("some lines are not UTF-8 text, and are written as they are: to convert the input, " + nameTheEncoding)
		}
		key, value := w.key(), line
		if w.KeySeparator != "" {
			before, after, ok := bytes.Cut(line, []byte(w.KeySeparator))
			if !ok {
				return fmt.Errorf("line %d has no %q between key and value", n, w.KeySeparator)
			}
			key, value = w.orNull(before), after
		}
		if err := w.send(&kgo.Record{Key: key, Value: w.orNull(value)}); err != nil {
			return err
		}
	}
	if errors.Is(in.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("a line is too long for a record: the limit is %d bytes", MaxRecord)
	}
	return in.Err()
}

// untilNewline is bufio.ScanLines, but keeps a carriage return before the newline: it belongs to
// the record.
func untilNewline(data []byte, atEOF bool) (advance int, token []byte, err error) {
	if i := bytes.IndexByte(data, '\n'); i >= 0 {
		return i + 1, data[:i], nil
	}
	if atEOF && len(data) > 0 {
		return len(data), data, nil
	}
	return 0, nil, nil
}

var beginsJSON = regexp.MustCompile(`^(?:[\[{]$|\[\s*\{)`)

// inspect finds out from the first line whether the input is probably not meant to be read as plain
// lines.
func (w *Reader) inspect(line []byte) {
	if bytes.HasSuffix(line, []byte("\r")) && !w.CRLF {
		w.Note("the lines end in a carriage return, which belongs to the records: with --crlf it does not")
	}
	text := bytes.TrimSpace(line)
	if bytes.Contains(text, []byte("\r")) && utf8.Valid(text) {
		w.Note("a carriage return alone ends no line: save the file with newlines, or give --input csv or --input objects")
	}
	if beginsJSON.Match(text) {
		w.Note("the input looks like a JSON array or indented JSON, and each line becomes a record: with --input objects each object does")
	}
	if _, ok := asKcat(line); ok {
		w.Note("each line is written as a value. To copy the output of kcat -J, with keys, headers and times, give --input json")
	}
	var copied struct{ Topic, Partition, Offset, Timestamp, Value json.RawMessage }
	if json.Unmarshal(line, &copied) == nil && copied.Topic != nil && copied.Partition != nil && copied.Offset != nil &&
		copied.Timestamp != nil && copied.Value != nil {
		w.Note("each line is written as a value. To copy the output of chronik consume -o json, with keys, headers and times, give --input json")
	}
}
