package kerberos

import (
	"strings"
	"testing"
)

func TestThePathBetweenTwoRealms(t *testing.T) {
	conf := parseConf(t, `[capaths]
A.X = {
  DIRECT = .
  LINES = ONE
  LINES = TWO
  WORDS = ONE TWO # a comment
  CHAIN = WORDS
  CYCLE = BACK
  BACK = CYCLE
}`)
	for _, c := range []struct{ from, to, want string }{
		{"A.X", "A.X", ""},
		{"A.X", "X", "X"},
		{"X", "B.A.X", "A.X B.A.X"},
		{"C.A.X", "B.X", "A.X X B.X"},
		{"A.X", "B.Y", "X Y B.Y"},
		{"A.X", "DIRECT", "DIRECT"},
		{"A.X", "LINES", "ONE TWO LINES"},
		{"A.X", "WORDS", "ONE TWO WORDS"},
		{"A.X", "CHAIN", "ONE TWO WORDS CHAIN"},
		{"A.X", "CYCLE", "BACK CYCLE"},
	} {
		if got := strings.Join(conf.trustPath(c.from, c.to), " "); got != c.want {
			t.Errorf("from %s to %s: %s, want %s", c.from, c.to, got, c.want)
		}
	}
}
