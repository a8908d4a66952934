//go:build !race

package long

// Raced says whether the race detector is on. It makes tests five to ten times slower.
const Raced = false
