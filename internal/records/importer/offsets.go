package importer

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/config/charset"
)

// Offsets reads a group's offsets from a file: the output of chronik group offsets, as a table or
// as JSON, or lines of topic, partition and offset, as Kafka's tools and rpk have them.
func Offsets(file []byte) (kadm.Offsets, error) {
	text, err := charset.Text(file)
	if err != nil {
		return nil, err
	}
	var rows [][]string
	unit := "line"
	if strings.HasPrefix(strings.TrimSpace(text), "[") {
		var entries []struct {
			Topic             string
			Partition, Offset json.Number
		}
		if err := json.Unmarshal([]byte(text), &entries); err != nil {
			return nil, fmt.Errorf("it is not as chronik group offsets -o json prints it: %w", err)
		}
		unit = "entry"
		for _, e := range entries {
			rows = append(rows, []string{e.Topic, e.Partition.String(), e.Offset.String()})
		}
	} else {
		cells := tabbedHeader.MatchString(text)
		for line := range strings.Lines(text) {
			if cells {
				line = strings.ReplaceAll(line, "\t", ",")
			}
			rows = append(rows, offsetFields(line))
		}
	}
	all := kadm.Offsets{}
	var wide bool  // The header has further columns.
	var margin int // The header begins after that many empty cells.
	for i, row := range rows {
		first := slices.IndexFunc(row, func(cell string) bool { return cell != "" })
		if first < 0 && unit == "line" {
			continue
		}
		if wide {
			first = min(first, margin)
		}
		if unit == "line" {
			row = row[first:]
		}

		if len(row) >= 3 && strings.EqualFold(strings.Join(row[:3], " "), "topic partition offset") {
			wide = len(row) > 3
			margin = first
			continue
		}
		if len(row) < 3 || len(row) > 3 && !wide {
			return nil, fmt.Errorf("%s %d has %d parts instead of a topic, a partition and an offset", unit, i+1, len(row))
		}
		partition, err := strconv.ParseUint(row[1], 10, 31)
		offset, other := strconv.ParseUint(row[2], 10, 63)
		if row[0] == "" || err != nil || other != nil {
			return nil, fmt.Errorf("%s %d: %q are not a topic, a partition and an offset", unit, i+1, row[:3])
		}
		if _, twice := all.Lookup(row[0], int32(partition)); twice {
			return nil, fmt.Errorf("%s %d names %s-%d again", unit, i+1, row[0], partition)
		}
		all.AddOffset(row[0], int32(partition), int64(offset), -1)
	}
	return all, nil
}

// tabbedHeader matches a header with further columns and one tab between its cells, as a spreadsheet writes it. Each tab
// of such a file ends a cell. In other files, tabs may only align the columns.
var tabbedHeader = regexp.MustCompile(`(?i)topic\tpartition\toffset\t\S`)

// offsetSeparator matches what lies between two fields. No topic's name has any of these characters.
var offsetSeparator = regexp.MustCompile(`[\s\pZ]*[,;][\s\pZ]*|[\s\pZ]+`)

// offsetFields splits a line. An empty cell before another stays, so that the next column does not take its place.
func offsetFields(line string) []string {
	line = strings.ReplaceAll(line, `"`, " ")
	line = strings.TrimRightFunc(line, func(c rune) bool { return unicode.IsSpace(c) || c == ',' || c == ';' })
	return offsetSeparator.Split(strings.TrimSpace(line), -1)
}
