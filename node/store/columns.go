package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// ColumnsFile holds the column names of the samples loaded from files, as a JSON array. A second
// array, which the files of release 0.4 lack, holds one of those samples.
const ColumnsFile = "columns"

const maxColumnsFile = 4 << 20

// ReadColumns returns the names in [ColumnsFile] of the data directory at path. They are only a
// hint, so the result is nil if the file cannot be read.
func ReadColumns(path string) (names []string) { return ReadHeader(path).Names }

// A Header is the contents of [ColumnsFile].
type Header struct {
	Names []string
	// Sample was loaded under the names, which are stale once it is gone. The admin API
	// replaces samples without updating the file. It is nil if release 0.4 wrote the file.
	Sample []float32
}

// ReadHeader is like [ReadColumns], but also returns the sample.
func ReadHeader(path string) (h Header) {
	f, err := OpenFile(filepath.Join(path, ColumnsFile))
	if err != nil {
		return Header{}
	}
	defer f.Close()
	in := json.NewDecoder(io.LimitReader(f, maxColumnsFile))
	if err := in.Decode(&h.Names); err != nil {
		return Header{}
	}
	if !in.More() { // the sample is optional
		return h
	}
	if err := in.Decode(&h.Sample); err != nil {
		return Header{}
	}
	return h
}

// Save atomically replaces [ColumnsFile]. It does not lock the directory.
func (h Header) Save(path string) error {
	root, err := openDirectory(path)
	if err == nil {
		defer root.Close()
		err = newDir(path, root).writeAtomic(ColumnsFile, true, func(f *os.File) error {
			out := json.NewEncoder(f)
			return errors.Join(out.Encode(h.Names), out.Encode(h.Sample))
		})
	}
	if err != nil {
		return fmt.Errorf("save %s: %w", ColumnsFile, err)
	}
	return nil
}
