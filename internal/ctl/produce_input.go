package ctl

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ops"
)

// maxLine is the length of the longest line of input, in bytes.
const maxLine = 16 << 20

// inputs sends the records of the files, or of standard input if there are none.
func (w *writer) inputs(ctx context.Context, stdin io.Reader) error {
	if len(w.p.files) == 0 {
		return w.read(ctx, stdin)
	}
	for _, name := range w.p.files {
		if err := w.file(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) file(ctx context.Context, name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if !w.p.whole {
		if err := w.read(ctx, f); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	}
	value, err := io.ReadAll(io.LimitReader(f, maxLine+1))
	if err != nil {
		return err
	}
	if len(value) > maxLine {
		return fmt.Errorf("%s is too large for a record: the limit is %d bytes", name, maxLine)
	}
	return w.send(ctx, &kgo.Record{Key: w.key(), Value: w.orNull(value)})
}

// stickyReader repeats its first error. Looking ahead in a bufio.Reader uses an error up, and a
// connection that was reset reports the end of the input afterwards.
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

// read sends the records of a text.
func (w *writer) read(ctx context.Context, r io.Reader) error {
	r = &stickyReader{in: r}
	if !w.p.raw {
		r = config.Unmark(r)
	}
	if w.p.encoding != encodingAuto || w.p.input == inputCSV {
		r = newDecoder(r, w.p.encoding, func(found string) {
			if found == encodingWindows {
				w.s.note("the text is taken for Windows-1252, and written in UTF-8")
			}
		})
	}
	switch w.p.input {
	case inputJSON:
		return w.records(ctx, r)
	case inputCSV:
		return w.rows(ctx, r)
	}
	return w.lines(ctx, r)
}

func (w *writer) key() []byte {
	if w.p.key == "" {
		return nil
	}
	return []byte(w.p.key)
}

// orNull returns nil for an empty key or value if --null asks for it.
func (w *writer) orNull(b []byte) []byte {
	if w.p.null && len(b) == 0 {
		return nil
	}
	return b
}

func (w *writer) lines(ctx context.Context, r io.Reader) error {
	in := bufio.NewScanner(r)
	in.Buffer(make([]byte, 64<<10), maxLine)
	in.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		return untilNewline(data, atEOF && in.Err() == nil) // a line that an error cuts short is no record
	})
	for n := 1; in.Scan(); n++ {
		line := bytes.Clone(in.Bytes())
		if n == 1 {
			if err := w.inspect(line); err != nil {
				return err
			}
		}
		if w.p.lineEnds {
			line = bytes.TrimSuffix(line, []byte("\r"))
		}
		if w.p.noBlank && len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		if w.p.encoding == encodingAuto && !w.p.raw && !utf8.Valid(line) {
			w.s.note("some lines are not UTF-8, and are written as they are: with --encoding windows-1252 they are converted")
		}
		key, value := w.key(), line
		if w.p.separator != "" {
			before, after, ok := bytes.Cut(line, []byte(w.p.separator))
			if !ok {
				return fmt.Errorf("line %d has no %q between key and value", n, w.p.separator)
			}
			key, value = w.orNull(before), after
		}
		if err := w.send(ctx, &kgo.Record{Key: key, Value: w.orNull(value)}); err != nil {
			return err
		}
	}
	if errors.Is(in.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("a line is too long for a record: the limit is %d bytes", maxLine)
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

// inspect finds out from the first line whether the input is probably not meant to be read as plain
// lines.
func (w *writer) inspect(line []byte) error {
	if w.p.raw {
		return nil
	}
	if halfNULs(line) {
		return errors.New("the input looks like UTF-16 without a byte-order mark: convert it to UTF-8, or write its bytes as they are with --raw")
	}
	if bytes.HasSuffix(line, []byte("\r")) && !w.p.lineEnds {
		w.s.note("the lines end in a carriage return, which belongs to the records: with --crlf it does not")
	}
	var copied struct{ Topic, Partition, Offset, Timestamp, Value json.RawMessage }
	if json.Unmarshal(line, &copied) == nil && copied.Topic != nil && copied.Partition != nil && copied.Offset != nil && copied.Timestamp != nil && copied.Value != nil {
		w.s.note("each line is written as a value. To copy the output of chronik consume -o json, with keys, headers and times, give --input json")
	}
	return nil
}

// halfNULs reports whether every second byte of a text is NUL and no other is.
func halfNULs(line []byte) bool {
	const few = 4 // so short a line may be anything
	if len(line) < few {
		return false
	}
	first := line[0] == 0
	for i, b := range line {
		if (b == 0) != (first == (i%2 == 0)) {
			return false
		}
	}
	return true
}

// records sends the records that chronik consume -o json has printed.
func (w *writer) records(ctx context.Context, r io.Reader) error {
	in := json.NewDecoder(r)
	in.DisallowUnknownFields() // a misspelt "value" must not become a tombstone
	for n := 1; ; n++ {
		var next ops.RecordInput
		err := in.Decode(&next)
		if errors.Is(err, io.EOF) {
			return nil
		}
		var rec *kgo.Record
		if err == nil {
			rec, err = next.ToProduce()
		}
		if err != nil {
			return fmt.Errorf("record %d is not as chronik consume -o json prints it: %w", n, err)
		}
		if err := w.send(ctx, rec); err != nil {
			return err
		}
	}
}
