package connect

// The functions of this file split JSON without copying or validating it. They accept any bytes, and read as much as
// they can of a text that is cut short or malformed. Their results are parts of their arguments, and keep the capacity.
// Package jsontext stops at the first mistake, and takes about twice as long.

// Trim removes the white space and the punctuation before a value.
func Trim(b []byte) []byte {
	for len(b) > 0 && (b[0] <= ' ' || b[0] == ',' || b[0] == ':') {
		b = b[1:]
	}
	return b
}

// Length returns the length of the value with which b begins. An unquoted value may contain colons, as a time in a log
// line does.
func Length(b []byte) int {
	for i, c := range b {
		switch {
		case c == '"' || c == '{' || c == '[':
			return closing(b, i) + 1
		case c <= ' ' || c == ',' || c == '}' || c == ']':
			return i
		}
	}
	return len(b)
}

// closing returns the index at which the string, object or array ends that begins at b[open]. If it does not end, the
// result is the last index of b.
func closing(b []byte, open int) int {
	depth := 0
	for i := open; i < len(b); i++ {
		switch b[i] {
		case '"':
			i = closingQuote(b, i)
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		if depth == 0 {
			return i
		}
	}
	return len(b) - 1
}

// closingQuote is closing for a string.
func closingQuote(b []byte, open int) int {
	for i := open + 1; i < len(b); i++ {
		switch b[i] {
		case '"':
			return i
		case '\\':
			i++
		}
	}
	return len(b) - 1
}

// Container is a JSON array or object. Its first byte must be the opening bracket.
type Container []byte

// Parts yields the elements of an array with nil as their names, or the members of an object with their quoted names.
func (c Container) Parts(yield func(name, value []byte) bool) {
	rest := Trim(c[1:])
	for len(rest) > 0 {
		var name []byte
		if c[0] == '{' {
			if rest[0] != '"' {
				return
			}
			name = rest[:Length(rest)]
			rest = Trim(rest[len(name):])
		}

		value := rest[:Length(rest)]
		if len(value) == 0 || !yield(name, value) {
			return
		}
		rest = Trim(rest[len(value):])
	}
}

// AppendCompact appends JSON without the spaces outside its strings.
func AppendCompact(b, text []byte) []byte {
	for i := 0; i < len(text); i++ {
		if text[i] == '"' {
			end := closingQuote(text, i)
			b = append(b, text[i:end+1]...)
			i = end
		} else if !isSpace(text[i]) {
			b = append(b, text[i])
		}
	}
	return b
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }
