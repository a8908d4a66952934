package command

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/table"
	"github.com/chronik-go/chronik/internal/table/columns"
	"github.com/chronik-go/chronik/internal/table/iceberg"
)

// propertyFlags has the table property that each of these flags sets.
var propertyFlags = map[string]string{
	"portable":           columns.PortableProperty,
	"key-format":         columns.KeyFormatProperty,
	"value-format":       columns.ValueFormatProperty,
	"value-subject":      columns.ValueSubjectProperty,
	"expire-snapshots":   iceberg.ExpireProperty,
	"max-metadata-bytes": iceberg.MetadataBytesProperty,
	"group-prefix":       table.GroupPrefixProperty,
}

// setupFlags are the flags whose values are recorded in a table.
type setupFlags struct {
	portable    bool
	partitionBy string
	properties  []string
}

// register adds the flags, with the current values as their defaults.
func (s *setupFlags) register(f *pflag.FlagSet) {
	f.BoolVar(&s.portable, "portable", true,
		"give new columns lower-case names, and only types that Spark reads; an existing table changes only if this flag is given")
	f.StringVar(&s.partitionBy, "partition-by", s.partitionBy,
		"partition a new table by these `fields`, such as 'day(_time)' or 'hour(_time),_kafka_partition', or by none")
	f.String("key-format", "", "the `format` of the keys, which the table remembers: "+columns.Encodings)
	f.String("value-format", "", "the `format` of the values, like --key-format; json takes its columns from the subject TOPIC-value")
	f.String("value-subject", "", "give plain JSON values the columns of this `subject`'s latest schema")
	f.Bool("expire-snapshots", true, "expire old snapshots; false leaves that to the catalog, as S3 Tables expects")
	f.Uint64("max-metadata-bytes", 0, "expire snapshots early to keep the table's metadata file below this size, such as 1000000")
	f.String("group-prefix", table.DefaultGroupPrefix, "begin the name of the consumer group that shows a table's lag with this `text`")
	f.StringArrayVar(&s.properties, "property", nil, "set a table property, as `NAME=VALUE`; may be repeated")
}

// parse returns the setup. Only the flags that the user has given change an existing table.
func (s *setupFlags) parse(f *pflag.FlagSet) (table.Setup, error) {
	properties := map[string]string{}
	for _, pair := range s.properties {
		name, value, isPair := strings.Cut(pair, "=")
		switch {
		case !isPair || name == "":
			return table.Setup{}, fmt.Errorf("--property %s: write NAME=VALUE", strconv.Quote(pair))
		case strings.HasPrefix(name, "chronik."), name == "format-version":
			return table.Setup{}, fmt.Errorf("--property can't set %s, which belongs to the command: --help lists its flags", name)
		}
		properties[name] = value
	}
	for flag, name := range propertyFlags {
		if f.Changed(flag) {
			properties[name] = f.Lookup(flag).Value.String()
		}
	}

	if _, err := columns.ParseSettings(properties); err != nil {
		return table.Setup{}, err
	}
	if err := iceberg.CheckProperties(properties); err != nil {
		return table.Setup{}, err
	}

	partitioning, err := iceberg.ParsePartitioning(s.partitionBy, columns.Initial())
	if err != nil {
		return table.Setup{}, fmt.Errorf("--partition-by: %w", err)
	}
	return table.Setup{Properties: properties, Portable: s.portable, Partitioning: partitioning}, nil
}
