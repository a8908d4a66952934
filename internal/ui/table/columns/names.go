package columns

import (
	"strconv"
	"strings"
	"unicode"
)

// maxName bounds the name of a field that gets a column, in bytes.
const maxName = 250

// reserved has the names that no top-level field gets: ours, and those of Iceberg's metadata columns. Spark refuses to
// read a column with one of the latter.
var reserved = func() map[string]bool {
	all := map[string]bool{
		valueColumn: true, "_file": true, "_pos": true, "_deleted": true, "_spec_id": true, "_partition": true,
		"_row_id": true, "_last_updated_sequence_number": true, "_change_type": true, "_change_ordinal": true, "_commit_snapshot_id": true,
	}
	for _, f := range ownType.Fields {
		all[f.Name] = true
	}
	return all
}()

// freeName returns the name of a new column for a field. taken gets the candidates in lower case, because most engines
// ignore case. Dots are replaced, because Iceberg can't tell a column "a.b" from the field b of a column a.
func freeName(field string, taken func(lower string) bool) string {
	base := strings.Map(func(c rune) rune {
		if c == '.' || unicode.IsControl(c) {
			return '_'
		}
		return c
	}, field)
	if base == "" {
		base = "_"
	}
	name := base
	for n := 2; taken(strings.ToLower(name)); n++ {
		name = base + "_" + strconv.Itoa(n)
	}
	return name
}
