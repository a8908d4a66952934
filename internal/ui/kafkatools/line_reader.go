package kafkatools

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// lineReader parses lines as Kafka's LineMessageReader does: optional headers, an optional key, and the value.
type lineReader struct {
	hasKey, hasHeaders bool
	lenient            bool // A missing separator is no error.
	afterKey           string
	afterHeaders       string
	afterHeaderKey     string
	betweenHeaders     *regexp.Regexp
	null               string
}

// newLineReader takes the properties that it knows out of p.
func newLineReader(p properties) (*lineReader, error) {
	between, err := regexp.Compile(p.take("headers.separator", ","))
	if err != nil {
		return nil, fmt.Errorf("headers.separator: %w", err)
	}
	return &lineReader{
		hasKey:         p.takeBool("parse.key", false),
		hasHeaders:     p.takeBool("parse.headers", false),
		lenient:        p.takeBool("ignore.error", false),
		afterKey:       p.take("key.separator", "\t"),
		afterHeaders:   p.take("headers.delimiter", "\t"),
		afterHeaderKey: p.take("headers.key.separator", ":"),
		betweenHeaders: between,
		null:           p.take("null.marker", "\n"), // No line contains the default.
	}, nil
}

func (l *lineReader) parse(line string) (r *kgo.Record, err error) {
	r = &kgo.Record{}
	if headers, rest, found := strings.Cut(line, l.afterHeaders); l.hasHeaders && found {
		line = rest
		if r.Headers, err = l.headers(headers); err != nil {
			return nil, err
		}
	} else if l.hasHeaders && !l.lenient {
		return nil, fmt.Errorf("no headers delimiter %q found", l.afterHeaders)
	}
	if key, rest, found := strings.Cut(line, l.afterKey); l.hasKey && found {
		line = rest
		r.Key = l.bytes(key)
	} else if l.hasKey && !l.lenient {
		return nil, fmt.Errorf("no key separator %q found", l.afterKey)
	}
	r.Value = l.bytes(line)
	return r, nil
}

func (l *lineReader) headers(text string) (all []kgo.RecordHeader, _ error) {
	if text == l.null {
		return nil, nil
	}
	for _, pair := range l.betweenHeaders.Split(text, -1) {
		switch key, value, found := strings.Cut(pair, l.afterHeaderKey); {
		case key == l.null:
			return nil, errors.New("a header key is the null marker")
		case found:
			all = append(all, kgo.RecordHeader{Key: key, Value: l.bytes(value)})
		case l.lenient:
			all = append(all, kgo.RecordHeader{Key: key})
		default:
			return nil, fmt.Errorf("no header key separator %q found", l.afterHeaderKey)
		}
	}
	return all, nil
}

func (l *lineReader) bytes(text string) []byte {
	if text == l.null {
		return nil
	}
	return []byte(text)
}
