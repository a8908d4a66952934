package adminapi

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrAbsent says that a request or an answer lacks a tagged field.
var ErrAbsent = errors.New("a tagged field is absent")

// Put sets a field to the JSON of a message. It panics if the message can't be encoded, which never happens with the
// types of this package.
func Put(tags *kmsg.Tags, tag uint32, message any) {
	text, err := json.Marshal(message)
	if err != nil {
		panic(fmt.Sprintf("adminapi: the message of tag %#x: %v", tag, err))
	}
	tags.Set(tag, text)
}

// Get decodes the JSON of a field. The error is ErrAbsent if there is no such field. With any other
// error, the message has what could be decoded.
func Get[T any](tags *kmsg.Tags, tag uint32) (message T, err error) {
	text, ok := Bytes(tags, tag)
	if !ok {
		return message, ErrAbsent
	}
	err = json.Unmarshal(text, &message)
	return message, err
}

// Has reports whether there is a field, which may be empty.
func Has(tags *kmsg.Tags, tag uint32) bool {
	_, ok := Bytes(tags, tag)
	return ok
}

// Bytes returns the content of a field, without copying it.
func Bytes(tags *kmsg.Tags, tag uint32) (content []byte, ok bool) {
	tags.Each(func(t uint32, b []byte) {
		if t == tag {
			content, ok = b, true
		}
	})
	return content, ok
}
