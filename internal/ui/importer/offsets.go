package importer

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/config"
)

// Offsets reads a group's offsets from a file: the output of chronik group offsets, as a table or
// as JSON, or lines of topic, partition and offset, as Kafka's tools and rpk have them.
func Offsets(file []byte) (kadm.Offsets, error) {
	text, err := config.PlainText(file)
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
		cells := hasTabbedCells(text)
		for line := range strings.Lines(text) {
			if cells {
				line = strings.ReplaceAll(line, "\t", ",")
			}
			rows = append(rows, offsetFields(line))
		}
	}
	all, wide := kadm.Offsets{}, false
	for i, row := range rows {
		if len(row) == 0 {
			continue
		}
		if len(row) >= 3 && strings.EqualFold(strings.Join(row[:3], " "), "topic partition offset") {
			wide = len(row) > 3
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

// hasTabbedCells reports whether each tab of a text ends a cell, as in rows that were copied from a spreadsheet. All
// lines then have equally many tabs, and the first has one between each two fields. Other tabs only align columns.
func hasTabbedCells(text string) bool {
	first, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	tabs := strings.Count(first, "\t")
	if tabs == 0 || strings.Contains(first, "\t\t") || strings.ContainsAny(first, ",;") {
		return false
	}

	for line := range strings.Lines(text) {
		if strings.TrimSpace(line) != "" && strings.Count(line, "\t") != tabs {
			return false
		}
	}
	return true
}

// offsetSeparator matches what lies between two fields. No topic's name has any of these characters.
var offsetSeparator = regexp.MustCompile(`[\s\pZ]*[,;][\s\pZ]*|[\s\pZ]+`)

// offsetFields splits a line. An empty cell between two others stays, so that the next column does not take its place.
func offsetFields(line string) []string {
	line = strings.ReplaceAll(line, `"`, " ")
	line = strings.TrimFunc(line, func(c rune) bool { return unicode.IsSpace(c) || c == ',' || c == ';' })
	if line == "" {
		return nil
	}
	return offsetSeparator.Split(line, -1)
}
