// Package savedtext writes a text in the forms in which editors and shells save it.
package savedtext

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// Forms returns the forms of a text with LF line endings, by name. A reader must give the same result for all.
func Forms(text string) map[string]string {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string]string{
		"unchanged":          text,
		"byte-order mark":    "\ufeff" + text,
		"CRLF":               crlf,
		"Notepad":            "\ufeff" + crlf,
		"Windows PowerShell": inUTF16(binary.LittleEndian, crlf),
		"big-endian UTF-16":  inUTF16(binary.BigEndian, text),
	}
}

func inUTF16(order binary.AppendByteOrder, text string) string {
	var saved []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		saved = order.AppendUint16(saved, unit)
	}
	return string(saved)
}
