package kafkatools

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// formatter prints records as Kafka's DefaultMessageFormatter does.
type formatter struct {
	shown                  []string // the names of the fields to print, in order
	key, value, header     deserializer
	betweenFields, lineEnd string
	betweenHeaders, null   string
}

// newFormatter takes the properties that it knows out of p.
func newFormatter(p properties) (*formatter, error) {
	f := &formatter{
		betweenFields:  p.take("key.separator", "\t"),
		lineEnd:        p.take("line.separator", "\n"),
		betweenHeaders: p.take("headers.separator", ","),
		null:           p.take("null.literal", "null"),
	}
	for _, field := range []string{"timestamp", "partition", "offset", "epoch", "headers", "key", "value"} {
		if p.takeBool("print."+field, field == "value") {
			f.shown = append(f.shown, field)
		}
	}
	for name, target := range map[string]*deserializer{"key.deserializer": &f.key, "value.deserializer": &f.value, "headers.deserializer": &f.header} {
		class := strings.TrimPrefix(p.take(name, ""), "org.apache.kafka.common.serialization.")
		var err error
		if *target, err = choose(name, cmp.Or(class, "StringDeserializer"), deserializers); err != nil {
			return nil, err
		}
	}
	return f, nil
}

func (f *formatter) format(r *kgo.Record) (line string, err error) {
	fields := make([]string, len(f.shown))
	for i, name := range f.shown {
		if fields[i], err = f.field(name, r); err != nil {
			return "", fmt.Errorf("the %s at offset %d of %s-%d: %w", name, r.Offset, r.Topic, r.Partition, err)
		}
	}
	if len(fields) == 0 {
		return "", nil
	}
	return strings.Join(fields, f.betweenFields) + f.lineEnd, nil
}

func (f *formatter) field(name string, r *kgo.Record) (string, error) {
	switch name {
	case "timestamp":
		if r.Attrs.TimestampType() > 0 {
			return fmt.Sprint("LogAppendTime:", r.Timestamp.UnixMilli()), nil
		}
		return fmt.Sprint("CreateTime:", r.Timestamp.UnixMilli()), nil
	case "partition":
		return fmt.Sprint("Partition:", r.Partition), nil
	case "offset":
		return fmt.Sprint("Offset:", r.Offset), nil
	case "epoch":
		return fmt.Sprint("Epoch:", r.LeaderEpoch), nil
	case "headers":
		return f.headers(r.Headers)
	case "key":
		return f.text(f.key, r.Key)
	}
	return f.text(f.value, r.Value)
}

func (f *formatter) headers(all []kgo.RecordHeader) (string, error) {
	var pairs []string
	for _, h := range all {
		value, err := f.text(f.header, h.Value)
		if err != nil {
			return "", err
		}
		pairs = append(pairs, h.Key+":"+value)
	}
	return cmp.Or(strings.Join(pairs, f.betweenHeaders), "NO_HEADERS"), nil
}

func (f *formatter) text(deserialize deserializer, data []byte) (string, error) {
	if data == nil {
		return f.null, nil
	}
	return deserialize(data)
}

// A deserializer returns the text that Java prints for a key or a value.
type deserializer func([]byte) (string, error)

var deserializers = map[string]deserializer{
	"StringDeserializer": verbatim, "UUIDDeserializer": verbatim, "ByteArrayDeserializer": verbatim,
	"ShortDeserializer": number[int16], "IntegerDeserializer": number[int32], "LongDeserializer": number[int64],
	"FloatDeserializer": number[float32], "DoubleDeserializer": number[float64],
}

func verbatim(data []byte) (string, error) { return string(data), nil }

func number[T int16 | int32 | int64 | float32 | float64](data []byte) (string, error) {
	var n T
	if used, err := binary.Decode(data, binary.BigEndian, &n); err != nil || used != len(data) {
		return "", fmt.Errorf("its size is %d, but the deserializer needs %d bytes", len(data), binary.Size(n))
	}
	switch any(n).(type) {
	case float32, float64:
		return javaFloat(float64(n), 8*len(data)), nil
	}
	return fmt.Sprint(n), nil
}

// javaFloat follows Java's Double.toString, which always has a fraction, and has an exponent outside of 0.001 to 10,000,000.
func javaFloat(n float64, bits int) string {
	if math.IsNaN(n) || math.IsInf(n, 0) {
		return strings.NewReplacer("+", "", "Inf", "Infinity").Replace(fmt.Sprint(n))
	}
	notation := byte('E')
	if size := math.Abs(n); size == 0 || size >= 1e-3 && size < 1e7 {
		notation = 'f'
	}
	digits, exponent, _ := strings.Cut(strconv.FormatFloat(n, notation, -1, bits), "E")
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	if power, err := strconv.Atoi(exponent); err == nil {
		return fmt.Sprint(digits, "E", power)
	}
	return digits
}
