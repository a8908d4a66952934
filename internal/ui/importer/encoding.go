package importer

import (
	"io"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/config/charset"
)

// Auto is the default of Options.Encoding. It chooses between UTF-8 and Windows-1252.
const Auto = charset.Auto

// Encodings are the usual values of Options.Encoding. The other names of IANA and of HTML work too.
var Encodings = []string{Auto, charset.UTF8, "utf-16le", "utf-16be", "windows-1250", "windows-1251", charset.Windows1252, "iso-8859-2", "iso-8859-15",
	"cp437", "cp850", "macintosh", "koi8-r", "shift_jis", "gbk", "big5", "euc-kr"}

// decoded returns a text in UTF-8 and without a byte-order mark. Lines and whole records may be
// binary, so they are converted only if they have a mark or the user names an encoding.
func (w *Reader) decoded(r io.Reader) io.Reader {
	if w.Encoding == Auto && (w.Format == Lines || w.Format == JSON) {
		return config.Unmark(r)
	}
	return charset.NewReader(r, w.Encoding, func(found string) {
		if found == charset.Windows1252 {
			w.Note("the text is not UTF-8, and is read as Windows-1252: if --preview shows wrong characters, name its " +
				"--encoding, such as windows-1250")
		}
	})
}
