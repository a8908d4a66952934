package manifest

import (
	"regexp"
	"strconv"
)

// The kinds of a segment's files.
const (
	Log  = ".log"  // the batches, in Kafka's format
	Seal = ".seal" // the finished pages of the segment index; a segment without any has no such file
)

// Ext returns the part of a file's name after the 20 digits of the base offset: ".log" for the
// number 0, and ".7.log" for the number 7. Kafka's dump tool accepts both.
func (r *Row) Ext(kind string) string {
	if r.Number == 0 {
		return kind
	}
	return "." + strconv.FormatInt(r.Number, 10) + kind
}

var segmentFile = regexp.MustCompile(`^[0-9]{20}(\.[1-9][0-9]*)?\.(log|seal)$`)

// IsSegmentFile reports whether a segment's file can have exactly this name. Other files, such as
// an operator's copies, must be left alone.
func IsSegmentFile(name string) bool { return segmentFile.MatchString(name) }
