package serde

import (
	"bytes"
	"math"
	"sync"
	"unicode/utf8"
)

// Guesser suggests a format for keys or values that all look like binary numbers of one size. The zero value is ready,
// and is safe for concurrent use.
type Guesser struct {
	mu       sync.Mutex
	size     int  // of all values so far; 0 before the first one, and -1 if they are no numbers
	binary   bool // a value is no text
	floats   bool // a value is a floating-point number of an everyday magnitude
	integers bool // a value is neither such a number nor zero
}

// Observe takes note of a key or a value.
func (g *Guesser) Observe(b []byte) {
	if len(b) == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(b) > 8 || len(b) == 1 && b[0] > 1 || g.size != 0 && g.size != len(b) {
		g.size = -1
		return
	}
	g.size = len(b)
	if !utf8.Valid(b) || bytes.ContainsFunc(b, func(r rune) bool { return r < '\t' }) {
		g.binary = true
	}
	if len(b) != 4 && len(b) != 8 {
		return
	}
	if magnitude := math.Abs(ieee(b)); magnitude > 1e-9 && magnitude < 1e15 {
		g.floats = true
	} else if magnitude != 0 {
		g.integers = true
	}
}

// Guess returns the name of the likely format, or "".
func (g *Guesser) Guess() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case !g.binary:
		return ""
	case g.floats && !g.integers:
		return map[int]string{4: "float", 8: "double"}[g.size]
	}
	return map[int]string{1: "boolean", 2: "short", 4: "int", 8: "long"}[g.size]
}
