package main

import (
	"testing"
	"testing/fstest"
)

func TestOnlyTestsThatDoMoreInALongRunAreSelected(t *testing.T) {
	file := func(source string) *fstest.MapFile { return &fstest.MapFile{Data: []byte("package p\n" + source)} }
	got, err := arguments(fstest.MapFS{
		"a/one_test.go": file(`
			func TestMain(m *testing.M)      { _ = rounds }
			func TestShort(t *testing.T)     { long.OneThread(t) }
			func TestSkipped(t *testing.T)   { long.Test(t) }
			func TestRaced(t *testing.T)     { t.Run("", func(t *testing.T) { long.TestOrRace(t) }) }
			func TestByMethod(t *testing.T)  { newWorld().walk() }`),
		"a/two_test.go": file(`
			var rounds = long.Or[uint64](1, 9)
			func (w *world) walk() { for range rounds { w.walk() } }`),
		"b/one_test.go": file(`func TestElsewhere(t *testing.T) { walk() }`),
	})
	if want := "-run=^(TestByMethod|TestRaced|TestSkipped)$ ./a"; err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if got, err := arguments(fstest.MapFS{}); err == nil {
		t.Errorf("a tree without tests gives %q", got)
	}
}
