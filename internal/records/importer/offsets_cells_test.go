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

// Editors remove the tabs at the end of a line, so a row whose last cell is empty has fewer tabs than the others.
func TestAnEmptyCellBetweenTabsIsFoundBesideAShorterRow(t *testing.T) {
	const header = "TOPIC\tPARTITION\tOFFSET\tEND\tLAG\n"
	for _, rows := range []string{
		"orders\t0\t\t900\n",
		"orders\t0\t\t900\t900\norders\t1\t5\t5\n",
	} {
		if offsets, err := Offsets([]byte(header + rows)); err == nil {
			t.Errorf("%q: a row without an offset is read as %+v", rows, offsets)
		}
	}
}

func TestAnEmptyTopicCellIsNotFilledFromTheNextColumn(t *testing.T) {
	for _, file := range []string{
		"TOPIC\tPARTITION\tOFFSET\tEND\norders\t0\t5\t900\n\t1\t7\t900\n",
		"TOPIC,PARTITION,OFFSET,END\norders,0,5,900\n,1,7,900\n",
	} {
		if offsets, err := Offsets([]byte(file)); err == nil {
			t.Errorf("%q: a row without a topic is read as %+v", file, offsets)
		}
	}
}
