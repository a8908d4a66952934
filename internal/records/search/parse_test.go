package search

import "testing"

func TestEveryOperatorMarksAnAttemptAtAnExpression(t *testing.T) {
	for _, typed := range []string{"(name contains bob", "name not contains bob", "first name contains änne", `name contains "bob`,
		"key = ann name contains bob", "total ≥ 250", "total ≠ 99"} {
		if s := Parse(typed); matches(s) == "" && len(s.Doubts()) == 0 {
			t.Errorf("%s finds nothing, and no mistake is named", typed)
		}
	}
}
