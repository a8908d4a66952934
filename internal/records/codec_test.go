package records

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

var noHeaders []notation.MessageHeader

func parsed(t testing.TB, text string) *schema.Schema {
	s, err := schema.Parse(text, "")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestDataIsDecodedOrStaysWithItsReason(t *testing.T) {
	guid := uuid.New()
	lookups := map[int32]int{}
	c := Codec{Lookup: func(_ context.Context, id SchemaID) (*schema.Schema, error) {
		lookups[id.ID]++
		switch {
		case id.ID == 1 || id.GUID == guid.String():
			return parsed(t, `"string"`), nil
		case id.ID == 2:
			return new(Cache).Parse(schema.Avro, "{")
		case id.ID == 3:
			return nil, ErrUnavailable
		}
		return nil, nil
	}}

	is := func(want error) func(error) bool { return func(err error) bool { return errors.Is(err, want) } }
	inHeader := []notation.MessageHeader{{Key: "__value_schema_id", Value: append([]byte{1}, guid[:]...)}}
	for _, row := range []struct {
		data, text string
		headers    []notation.MessageHeader
		fails      func(error) bool
	}{
		{data: "plain", text: "plain"},
		{data: "\x00\x00\x00\x00\x01\x06ann", text: `"ann"`},
		{data: "\x06ann", text: `"ann"`, headers: inHeader},
		{data: "\x00\x00\x00\x00\x00\x07", fails: is(nil)},
		{data: "\x00\xff\x00\x00\x00\x07", fails: is(nil)},
		{data: "\x00\x00\x00\x00\x01\x7e", fails: func(err error) bool { return errors.As(err, new(*MismatchError)) }},
		{data: "\x00\x00\x00\x00\x02", fails: is(ErrInvalidSchema)},
		{data: "\x00\x00\x00\x00\x03", fails: is(ErrUnavailable)},
		{data: "\x00\x00\x00\x00\x04", fails: func(err error) bool { return errors.As(err, new(*UnknownSchemaError)) }},
	} {
		for range 2 {
			text, err := c.Decode(t.Context(), Value, "t", []byte(row.data), row.headers)
			decoded := row.fails == nil && err == nil && string(text) == row.text
			kept := row.fails != nil && row.fails(err) && string(text) == row.data
			if !decoded && !kept {
				t.Errorf("%q: got %q, %v", row.data, text, err)
			}
		}
	}

	if got := fmt.Sprint(lookups); got != "map[0:1 1:1 2:1 3:2 4:1]" {
		t.Errorf("only an unavailable registry is asked again, but the lookups by id are %s", got)
	}
}

func TestAChosenSchemaEncodesWithTheFrameThatItHasFound(t *testing.T) {
	const proto = `syntax = "proto3"; message M { int32 n = 1; }`
	for _, row := range [][2]string{
		{`"string"`, "\x06ann"}, {`"string"`, "\x00\x00\x00\x00\x09\x06ann"},
		{proto, "\x08\x05"}, {proto, "\x00\x00\x00\x00\x09\x00\x08\x05"},
	} {
		c := Codec{Value: Encoding{Schema: parsed(t, row[0])}}
		e, framed, _ := c.Encoding(t.Context(), Value, "t", []byte(row[1]), noHeaders)
		text, _ := e.Decode(framed)
		if again, err := e.Encode(text); string(again) != row[1] {
			t.Errorf("%q became %s, and then %q, %v", row[1], text, again, err)
		}
	}
}

func TestACacheKeepsWhatFitsItsLimit(t *testing.T) {
	for limit, want := range map[int]bool{0: true, 1 << 20: true, 100: false} {
		c := Cache{Limit: limit}
		first, _ := c.Parse(schema.Avro, `"string"`)
		other, _ := c.Parse(schema.Avro, `"long"`)
		again, _ := c.Parse(schema.Avro, `"string"`)
		if first == other || (first == again) != want {
			t.Errorf("with the limit %d, got %p, %p and %p", limit, first, other, again)
		}
	}
}
