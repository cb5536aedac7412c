package serve

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
	"syscall"
)

// withPriorities returns w, or a journalWriter if w is connected to the systemd journal. The argument stream is
// JOURNAL_STREAM, the device and inode of the journal's socket. They are compared with those of w, because a
// process inherits the variable even if its output is redirected.
func withPriorities(w io.Writer, stream string) io.Writer {
	var stat syscall.Stat_t
	if f, ok := w.(*os.File); ok && stream != "" && syscall.Fstat(int(f.Fd()), &stat) == nil &&
		stream == fmt.Sprintf("%d:%d", stat.Dev, stat.Ino) {
		return journalWriter{w}
	}
	return w
}

// messageLevel matches the level of a log record in either format, or of a command's message.
var messageLevel = regexp.MustCompile(`^(?:time=\S+ level=|\{"time":"[^"]+","level":"|g2g: )(\w+)`)

// priorities holds the prefixes of sd-daemon(3). A line without one has the priority "info".
var priorities = map[string]string{"ERROR": "<3>", "error": "<3>", "WARN": "<4>", "warning": "<4>", "DEBUG": "<7>"}

// A journalWriter starts each line of a message with its priority. Each write must be one message.
type journalWriter struct{ to io.Writer }

func (j journalWriter) Write(message []byte) (int, error) {
	level := messageLevel.FindSubmatch(message)
	if level == nil {
		return j.to.Write(message)
	}
	var text []byte
	for line := range bytes.Lines(message) {
		text = append(append(text, priorities[string(level[1])]...), line...)
	}
	_, err := j.to.Write(text)
	return len(message), err
}
