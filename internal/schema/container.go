package schema

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"
)

// This file reads Avro's object container files. ocf.Reader would parse the schema and decode the
// objects before their bounds are checked.

const (
	// maxContained bounds how many objects of a container are shown.
	maxContained = 1000
	// syncBytes is the size of the marker after the header and after each block.
	syncBytes = 16
)

var (
	containerHeader = avro.MustParse(`{"type":"map","values":"bytes"}`)
	errContainer    = errors.New("the container is corrupt")
)

// Contained returns the objects in a value that is one of Avro's object container files, which have
// their schema with them, as JSON. ok is false for other values.
func Contained(value []byte) (out []byte, ok bool, err error) {
	rest, ok := bytes.CutPrefix(value, []byte("Obj\x01"))
	if !ok {
		return nil, false, nil
	}
	if len(value) > maxValue {
		return nil, true, errTooLarge
	}
	defer refusePanic(&err)
	decoding.Lock()
	defer decoding.Unlock()
	var header map[string][]byte
	if rest, err = containerHeader.Decode(rest, &header); err != nil {
		return nil, true, err
	}
	s, err := new(Parser).parseAvro(string(header["avro.schema"]))
	if err == nil {
		out, err = containedObjects(s, string(header["avro.codec"]), &avroInput{rest: rest})
	}
	return out, true, err
}

// containedObjects reads what follows the metadata of a container.
func containedObjects(s *avroType, codec string, in *avroInput) (out []byte, err error) {
	objects, marker := &avroInput{}, in.take(syncBytes)
	out = []byte{'['}
	for shown := 0; len(in.rest) > 0 && shown < maxContained; {
		count, block := in.long(), in.take(in.long())
		if !bytes.Equal(in.take(syncBytes), marker) || in.err != nil || count < 0 {
			return nil, errContainer
		}
		if count == 0 {
			continue
		}
		if block, err = decompress(codec, block); err != nil {
			return nil, err
		}
		for objects.rest = block; count > 0 && shown < maxContained; count, shown = count-1, shown+1 {
			if out = objects.append(appendComma(out, shown), s, 0); objects.err != nil {
				return nil, objects.err
			}
		}
		if count == 0 && len(objects.rest) > 0 {
			return nil, errContainer
		}
	}
	if in.err != nil {
		return nil, errContainer
	}
	return append(out, ']'), nil
}

// decompress returns the content of a block, which may have at most maxValue bytes.
func decompress(name string, block []byte) (_ []byte, err error) {
	var codec ocf.Codec
	switch name {
	case "", "null":
		return block, nil
	case "deflate":
		codec = ocf.DeflateCodec(0)
	case "snappy":
		codec = ocf.SnappyCodec()
	case "zstandard":
		codec, err = ocf.ZstdCodec(nil, nil)
	default:
		err = fmt.Errorf("the container has the unknown codec %.40q", name)
	}
	if err != nil {
		return nil, err
	}
	defer codec.Close()
	return codec.(ocf.BoundedDecompressor).DecompressBounded(block, maxValue)
}
