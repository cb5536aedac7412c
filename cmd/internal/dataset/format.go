package dataset

import (
	"bytes"
	"regexp"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// sniffBytes is how much of the input is examined to recognize its format.
const sniffBytes = 4096

const (
	exportHint   = "export the data as CSV, JSON lines or .npy"
	extractHint  = "extract the archive and load the file inside it"
	downloadHint = "download the raw data file again, and check the URL and your access to it"
)

// A magic identifies an unsupported binary format by the bytes at an offset.
type magic struct {
	offset  int
	bytes   string
	refusal Refusal
}

// compressed returns the magic of a compression format that starts with prefix, and that command
// decompresses.
func compressed(prefix, command string) magic {
	return magic{0, prefix, Refusal{"the input is compressed", "decompress it first: " + command + " FILE | g2g data load -"}}
}

// unsupported returns the magic of a named file format that starts with prefix.
func unsupported(prefix, format string) magic {
	return magic{0, prefix, Refusal{format + " files are not supported", exportHint}}
}

var magics = []magic{
	compressed("\x1f\x8b", "zcat"),
	compressed("\x28\xb5\x2f\xfd", "zstdcat"),
	compressed("\xfd7zXZ\x00", "xzcat"),
	compressed("\x04\x22\x4d\x18", "lz4cat"),
	{4, "1AY&SY", compressed("", "bzcat").refusal},
	{0, "PK\x03\x04", Refusal{
		"spreadsheets and ZIP archives are not supported",
		"export a spreadsheet as CSV; for an .npz file, run unzip -p FILE NAME.npy | g2g data load -",
	}},
	{257, "ustar\x00", Refusal{"tar archives are not supported", extractHint}},
	{257, "ustar  \x00", Refusal{"tar archives are not supported", extractHint}},
	{0, "7z\xbc\xaf\x27\x1c", Refusal{"7z archives are not supported", extractHint}},
	{0, "Rar!\x1a\x07", Refusal{"RAR archives are not supported", extractHint}},
	unsupported("PAR1\x15", "Parquet"),
	unsupported("ARROW1\x00", "Arrow"),
	unsupported("Obj\x01", "Avro"),
	unsupported("\x89HDF", "HDF5"),
	unsupported("SQLite format 3\x00", "SQLite"),
	unsupported("\xd0\xcf\x11\xe0", "Excel"),
	unsupported("MATLAB 5.0 MAT-file", "MATLAB"),
	unsupported("%PDF-", "PDF"),
	unsupported("\x80\x02", "Python pickle"),
	unsupported("\x80\x03", "Python pickle"),
	unsupported("\x80\x04", "Python pickle"),
	unsupported("\x80\x05", "Python pickle"),
}

// checkMagic refuses the binary formats that can be named.
func checkMagic(head []byte) error {
	for _, m := range magics {
		if len(head) > m.offset && bytes.HasPrefix(head[m.offset:], []byte(m.bytes)) {
			return &m.refusal
		}
	}
	return nil
}

// notData lists text formats that often contain a stray number but never samples.
var notData = []struct {
	pattern func() *regexp.Regexp
	refusal Refusal
}{
	{
		lazyRegexp(`^\s*version https://(git-lfs|hawser)\.github\.com/spec/`),
		Refusal{"the input is a Git LFS pointer, not the data itself", "fetch the data with git lfs pull"},
	},
	{
		lazyRegexp(`^(\.\./)*(\.git)?/annex/objects/`),
		Refusal{"the input is a git-annex pointer, not the data itself", "fetch the data with git annex get"},
	},
	{
		lazyRegexp(`(?m)\A(\w+: .*\n)*outs:\n *- +(md5|hash|path|size):`),
		Refusal{"the input is a DVC pointer, not the data itself", "fetch the data with dvc pull"},
	},
	{
		// Word embeddings can start with a token such as <unk> or </s>, so the tags are listed.
		lazyRegexp(`(?i)^\s*<(!doctype\s|!--|\?xml\s|(html|head|body|meta|title|script|div|table|h1|svg|error)(>\s*($|[^\s\d,;.-])|\s+[a-z]))`),
		Refusal{"the input is an HTML or XML document, not data", downloadHint},
	},
	{
		lazyRegexp(`^HTTP/[\d.]+ [345]\d\d\b`),
		Refusal{"the input is an HTTP error or redirect, not data", downloadHint},
	},
	{
		lazyRegexp(`^%%MatrixMarket\s`),
		Refusal{"Matrix Market files are not supported", exportHint},
	},
	{
		lazyRegexp(`^(\s*(#.*|\[[A-Za-z][\w.-]*\])\n)*(\s*[A-Za-z_][\w.-]* = (".*"|[\w.-]+)\n(\s*(#.*|\[[\w.-]+\])\n)*)+\s*$`),
		Refusal{"the input is a configuration file, not data", "check the file name"},
	},
}

// checkText refuses decoded input that is binary or is a known kind of text without samples.
func checkText(head []byte) error {
	head = head[:min(len(head), sniffBytes)]
	control := len(cli.Matching(head, func(c byte) bool { return c < '\t' || (c > '\r' && c < 0x1a) }))
	// About 8% of random bytes are such control characters. Text may have a few in its labels.
	if control > 1 && control*25 > len(head) { // more than 4%
		return &Refusal{
			"the input is not text, .npy or .fvecs",
			exportHint + "; text must be UTF-8, or UTF-16 with a byte order mark",
		}
	}
	for _, format := range notData {
		if format.pattern().Match(head) {
			return &format.refusal
		}
	}
	return nil
}
