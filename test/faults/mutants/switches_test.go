package mutants

import (
	"strings"
	"testing"
)

func TestWhichChangesBecomeSwitches(t *testing.T) {
	for _, c := range []struct{ name, code, from, to, want string }{
		{"no result", "func f(int) { g(1) }", "1", "2", "func() { g(2) }()\nreturn"},
		{"named results", "func (t T) f(a, _ int) (n int) { return 1 }", "1", "2", "return func(a int) (n int){ return 2 }(a)"},
		{"variadic", "func f[T any](a ...T) T { return a[1] }", "1", "2", "return func(a ...T) T{ return a[2] }(a...)"},
		{"a constant", "const c = 1; func f() { g(1) }", "1", "2", ""},
		{"a receiver", "func (t *T) f() {}", "*", "", ""},
		{"a further declaration", "func f() { g(1) }", "1) }", "v) }; var v int", ""},
		{"a recovery", "func f() { g(1, recover()) }", "1", "2", ""},
	} {
		parse := func(code string) source {
			s, err := parseSource(c.name, []byte("package p; "+code))
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		original := parse(c.code)
		switches := switchesBetween("id", original, parse(strings.ReplaceAll(c.code, c.from, c.to)))
		want := string(original.text)
		if c.want != "" {
			want = strings.Replace(want, "{", "{\nif chosenMutant.ID == \"id\" {\n"+c.want+"\n}\n", 1)
		}
		if got := string(original.with(switches)); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", c.name, got, want)
		}
	}
}
