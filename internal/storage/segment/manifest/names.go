package manifest

import (
	"regexp"
	"strconv"
)

// Log and Seal are the extensions of a segment's files.
const (
	Log  = ".log"  // the batches, in Kafka's format
	Seal = ".seal" // the finished pages of the segment index; a segment without any has no such file
)

// Ext returns the part of a segment file's name after the 20-digit base offset. kind is Log or Seal.
// Row.Number distinguishes segments with the same base offset: 0 gives ".log", and 7 gives ".7.log".
// Kafka's dump tool accepts both.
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
