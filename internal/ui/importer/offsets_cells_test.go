package importer

import "testing"

// A spreadsheet's rows arrive with tabs between their cells when they are copied.
func TestAnEmptyCellBetweenTabsIsNotFilledFromTheNextColumn(t *testing.T) {
	const file = "TOPIC\tPARTITION\tOFFSET\tEND\tLAG\norders\t0\t\t900\t900\n"
	if offsets, err := Offsets([]byte(file)); err == nil {
		t.Errorf("a row without an offset is read as %+v", offsets)
	}
}

func TestTabsThatAlignColumnsAreNoEmptyCells(t *testing.T) {
	for _, file := range []string{"a\t\t0\t5\nb\t\t0\t7\n", "long-orders\t0\t5\nb\t\t0\t7\n", "a\t0\t5\r\nb\t0\t7\r\n"} {
		offsets, err := Offsets([]byte(file))
		if got, _ := offsets.Lookup("b", 0); err != nil || got.At != 7 {
			t.Errorf("%q: %+v, %v", file, offsets, err)
		}
	}
}
