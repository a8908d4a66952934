package session

import (
	"fmt"
	"strings"
	"testing"
)

func TestProgressIsABarOnlyOnATerminal(t *testing.T) {
	const half = "[===============               ] 1 of 2 done"
	for terminal, want := range map[bool]string{
		false: "1 of 2 done\nnote\n",
		true:  half + "\r" + strings.Repeat(" ", len(half)) + "\rnote\n",
	} {
		var out strings.Builder
		bar := &ProgressBar{out: &out, terminal: terminal}
		bar.Show(1, 2, "done")
		fmt.Fprintln(bar, "note")
		bar.Show(2, 2, "done")
		if out.String() != want {
			t.Errorf("terminal %t: %q", terminal, &out)
		}
	}
}
