package iceberg

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/twmb/avro"
)

// An Avro container file begins with avroMagic, which a map of metadata follows. The map has the file's schema.
const (
	avroMagic     = "Obj\x01"
	avroSchemaKey = "avro.schema"
)

var avroMetadata = avro.MustParse(`{"type": "map", "values": "bytes"}`)

// withDecimalScales returns a manifest whose Avro schema states the scale of each decimal, as Iceberg's specification
// requires (appendix A). The library leaves out a scale of 0, and pyiceberg can't read such a manifest.
func withDecimalScales(manifest []byte) ([]byte, error) {
	header, isAvro := bytes.CutPrefix(manifest, []byte(avroMagic))
	if !isAvro {
		return nil, errors.New("it is no Avro file")
	}

	var metadata map[string][]byte
	blocks, err := avroMetadata.Decode(header, &metadata)
	if err != nil {
		return nil, err
	}

	var schema any
	if err := json.Unmarshal(metadata[avroSchemaKey], &schema); err != nil {
		return nil, err
	}
	added := addScales(schema)
	if added == 0 {
		return manifest, nil
	}

	metadata[avroSchemaKey], err = json.Marshal(schema)
	if err != nil {
		return nil, err
	}
	header, err = avroMetadata.AppendEncode([]byte(avroMagic), metadata)
	return append(header, blocks...), err
}

// addScales gives the scale 0 to the decimals without one in a decoded Avro schema, and returns their number.
func addScales(schema any) (added int) {
	switch node := schema.(type) {
	case []any:
		for _, child := range node {
			added += addScales(child)
		}
	case map[string]any:
		if node["logicalType"] == "decimal" && node["scale"] == nil {
			node["scale"] = 0
			added++
		}
		for _, child := range node {
			added += addScales(child)
		}
	}
	return added
}
