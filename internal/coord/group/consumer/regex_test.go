package consumer

import (
	"fmt"
	"runtime"
	"testing"
)

// A member counts with the length of its expression, which is far larger once it is compiled.
func TestRetentionKeepsNoCompiledExpressions(t *testing.T) {
	g := New("g")
	for i := range 100 {
		id := fmt.Sprint(i)
		g.setMember(id, &Member{ID: id, Regex: "t" + id + "|a{999}b{499}"})
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	needed := g.Needed([]string{"t7", "u"})
	if !needed["t7"] || needed["u"] {
		t.Error("only t7 is needed")
	}
	if kept := heap() - before; kept > 1<<20 {
		t.Errorf("%d bytes are kept for a group of %d", kept, g.Bytes())
	}
	runtime.KeepAlive(needed)
}
