package store

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// A backup is a gzip-compressed tar archive of regular files in BackupPrefix: the manifest, the
// files that it lists, in that order, and the checksums of all of these in the format of sha256sum.
const (
	backupFormat    = 3 // the latest
	untaggedFormat  = 2 // never holds TagsFile; format 1 never holds GrantsFile either
	BackupPrefix    = "g2g-backup/"
	backupManifest  = "manifest.json"
	backupChecksums = "SHA256SUMS"

	maxManifestFile = 1 << 20
	maxTarPadding   = 1 << 20 // after the last entry; tar fills its last block with zeros
	backupBuffer    = 256 << 10
)

// backupLimits lists the files that a backup may contain, with their maximum sizes in bytes.
var backupLimits = withTableLimits(map[string]int64{
	IdentityFile:   maxKeyFile,
	FounderFile:    maxKeyFile,
	ConfigFile:     1 << 20,
	StateFile:      1 << 30,
	SamplesFile:    8 * MaxSampleBytes * (MaxCapacity / MaxSamples),
	SeedsFile:      maxSeedsFile,
	TagsFile:       tagsFormat.maxBytes,
	HeardFile:      32 << 20,
	QueriesFile:    queriesFormat.maxBytes,
	AdmissionsFile: admissionsFormat.maxBytes,
})

var (
	// ErrBadBackup means that an archive is truncated, corrupt or not a backup.
	ErrBadBackup = errors.New("invalid backup")
	// ErrForeignArchive means that a tar archive was not made by [Dir.Backup].
	ErrForeignArchive = errors.New("the archive was not made by g2g backup")
)

// A BackupManifest describes a backup.
type BackupManifest struct {
	Format       int          `json:"format"`
	Created      time.Time    `json:"created"`
	ID           string       `json:"id"`
	Network      string       `json:"network"`
	NetworkName  string       `json:"network_name"`
	Files        []BackupFile `json:"files"`
	LeftOut      []string     `json:"left_out"` // the first maxLeftOut names of other files in the directory
	LeftOutCount int          `json:"left_out_count"`
}

// A BackupFile is a file in a backup.
type BackupFile struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
}

// Has reports whether the backup contains the named file.
func (m BackupManifest) Has(name string) bool {
	return slices.ContainsFunc(m.Files, func(f BackupFile) bool { return f.Name == name })
}

// check returns an error if m lists an unknown, repeated or oversized file, or lacks a required one.
func (m BackupManifest) check() error {
	seen := map[string]bool{}
	for _, f := range m.Files {
		limit, known := backupLimits[f.Name]
		switch {
		case !known || seen[f.Name]:
			return fmt.Errorf("unexpected file %.80q", f.Name)
		case f.Bytes < 0 || f.Bytes > limit:
			return fmt.Errorf("%s has %d bytes (maximum %d)", f.Name, f.Bytes, limit)
		}
		seen[f.Name] = true
	}
	for _, name := range []string{IdentityFile, StateFile} {
		if !seen[name] {
			return fmt.Errorf("%s is missing", name)
		}
	}
	return nil
}

// writeBackup writes the archive that m describes. sources has a reader for each of its files.
func writeBackup(w io.Writer, m BackupManifest, sources map[string]io.Reader) error {
	manifest, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}

	buffered := bufio.NewWriterSize(w, backupBuffer)
	compressed, err := gzip.NewWriterLevel(buffered, gzip.BestSpeed)
	if err != nil {
		return err
	}
	archive := tar.NewWriter(compressed)

	var sums []byte
	add := func(name string, size int64, r io.Reader) error {
		header := &tar.Header{Typeflag: tar.TypeReg, Name: BackupPrefix + name, Size: size, Mode: 0o600, ModTime: m.Created}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		sum := sha256.New()
		if _, err := io.CopyN(io.MultiWriter(archive, sum), r, size); err != nil {
			return err
		}
		sums = appendChecksum(sums, name, sum.Sum(nil))
		return nil
	}

	manifest = append(manifest, '\n')
	if err := add(backupManifest, int64(len(manifest)), bytes.NewReader(manifest)); err != nil {
		return err
	}
	for _, f := range m.Files {
		if err := add(f.Name, f.Bytes, sources[f.Name]); err != nil {
			return err
		}
	}
	if err := add(backupChecksums, int64(len(sums)), bytes.NewReader(sums)); err != nil {
		return err
	}

	if err := archive.Close(); err != nil {
		return err
	}
	if err := compressed.Close(); err != nil {
		return err
	}
	return buffered.Flush()
}

// appendChecksum appends a line in the format of sha256sum to sums.
func appendChecksum(sums []byte, name string, sum []byte) []byte {
	return fmt.Appendf(sums, "%x  %s\n", sum, name)
}

// VerifyBackup reads a backup to its end and checks its structure and checksums.
func VerifyBackup(r io.Reader) (BackupManifest, error) {
	return readBackup(r, func(_ string, contents io.Reader) error {
		_, err := io.Copy(io.Discard, contents)
		return err
	})
}

// readBackup passes each file of a backup to extract, which must read all of it. Names and sizes
// are checked beforehand, but the contents are valid only if readBackup returns without an error.
func readBackup(r io.Reader, extract func(name string, contents io.Reader) error) (BackupManifest, error) {
	source := &watchedReader{Reader: r}
	b := backupReader{}
	m, err := b.read(bufio.NewReaderSize(source, backupBuffer), extract)
	switch {
	case err == nil:
		return m, nil
	case source.err != nil:
		err = source.err
	case b.notCorrupt: // err is returned as it is
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = fmt.Errorf("%w: the archive is truncated", ErrBadBackup)
	default:
		err = fmt.Errorf("%w: %w", ErrBadBackup, err)
	}
	return BackupManifest{}, err
}

// A watchedReader remembers whether reading has failed.
type watchedReader struct {
	io.Reader
	err error
}

func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

type backupReader struct {
	archive    *tar.Reader
	sums       []byte // of the entries so far
	notCorrupt bool   // set if the error has another cause than damage to the archive
}

// reencodedStart is a byte order mark and the first byte of a gzip file, in UTF-16.
const reencodedStart = "\xff\xfe\x1f\x00"

// read reads a whole backup from r, passes each file to extract, and verifies the checksums and the end of the
// archive.
func (b *backupReader) read(r io.Reader, extract func(string, io.Reader) error) (m BackupManifest, err error) {
	buffered := bufio.NewReader(r)
	if start, _ := buffered.Peek(len(reencodedStart)); string(start) == reencodedStart {
		return m, errors.New("the archive was converted to UTF-16, as by > in Windows PowerShell 5.1, which destroys it")
	}

	decompressed, err := gzip.NewReader(buffered)
	if errors.Is(err, gzip.ErrHeader) {
		err = errors.New("not a gzip file")
	}
	if err != nil {
		return m, err
	}

	b.archive = tar.NewReader(decompressed)
	if m, err = b.manifest(); err != nil {
		return m, err
	}

	for _, f := range m.Files {
		if err := b.next(f.Name, f.Bytes); err != nil {
			return m, err
		}

		sum := sha256.New()
		contents := &watchedReader{Reader: io.TeeReader(b.archive, sum)}
		if err := extract(f.Name, contents); err != nil {
			// If the contents could be read, the failure lies with extract and not with the archive.
			b.notCorrupt = contents.err == nil
			return m, cmp.Or(contents.err, err)
		}
		b.sums = appendChecksum(b.sums, f.Name, sum.Sum(nil))
	}

	if err := b.checksums(); err != nil {
		return m, err
	}
	if _, err := b.archive.Next(); !errors.Is(err, io.EOF) {
		return m, cmp.Or(err, errors.New("unexpected entry after "+backupChecksums))
	}
	// The gzip checksum is verified only at the end of the stream.
	if _, err := io.CopyN(io.Discard, decompressed, maxTarPadding); !errors.Is(err, io.EOF) {
		return m, cmp.Or(err, errors.New("unexpected data after the last entry"))
	}
	return m, nil
}

// manifest reads and validates the manifest, which must be the first entry of the archive.
func (b *backupReader) manifest() (m BackupManifest, err error) {
	header, err := b.archive.Next()
	switch {
	case err != nil:
		return m, err
	case header.Name != BackupPrefix+backupManifest:
		b.notCorrupt = true
		return m, ErrForeignArchive
	case header.Typeflag != tar.TypeReg || header.Size > maxManifestFile:
		return m, errors.New(backupManifest + " is too large or not a regular file")
	}

	text, err := io.ReadAll(b.archive)
	if err != nil {
		return m, err
	}
	sum := sha256.Sum256(text)
	b.sums = appendChecksum(b.sums, backupManifest, sum[:])

	// Unmarshal continues after a field of another type, which a later format may have.
	err = json.Unmarshal(text, &m)
	switch {
	case m.Format > backupFormat:
		b.notCorrupt = true
		return m, fmt.Errorf("unsupported backup format %d (maximum %d); "+
			"use the g2g version that made the backup, or a newer one", m.Format, backupFormat)
	case err != nil:
		return m, fmt.Errorf("%s: %w", backupManifest, err)
	case m.Format < 1:
		return m, errors.New(backupManifest + " has no format version")
	}
	return m, m.check()
}

// next advances to the next entry, which must be a regular file of the given name and size.
func (b *backupReader) next(name string, size int64) error {
	header, err := b.archive.Next()
	switch {
	case err != nil:
		return err
	case header.Name != BackupPrefix+name:
		return fmt.Errorf("found the entry %.80q instead of %s", header.Name, name)
	case header.Typeflag != tar.TypeReg:
		return fmt.Errorf("%s is not a regular file", name)
	case header.Size != size:
		return fmt.Errorf("%s has %d bytes, expected %d", name, header.Size, size)
	}
	return nil
}

// checksums reads the list of checksums, and compares it with those computed from the earlier entries.
func (b *backupReader) checksums() error {
	if err := b.next(backupChecksums, int64(len(b.sums))); err != nil {
		return err
	}
	listed, err := io.ReadAll(b.archive)
	if err != nil {
		return err
	}
	for line := range bytes.Lines(b.sums) {
		var ok bool
		if listed, ok = bytes.CutPrefix(listed, line); !ok {
			return fmt.Errorf("%s does not match its checksum", bytes.Fields(line)[1])
		}
	}
	return nil
}
