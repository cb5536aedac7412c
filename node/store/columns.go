package store

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// ColumnsFile holds the column names of the samples loaded from files, as a JSON array.
const ColumnsFile = "columns"

const maxColumnsFile = 4 << 20

// ReadColumns returns the names in [ColumnsFile] of the data directory at path. They are only a
// hint, so the result is nil if the file cannot be read.
func ReadColumns(path string) (names []string) {
	f, err := OpenFile(filepath.Join(path, ColumnsFile))
	if err != nil {
		return nil
	}
	defer f.Close()
	if json.NewDecoder(io.LimitReader(f, maxColumnsFile)).Decode(&names) != nil {
		return nil
	}
	return names
}

// SaveColumns atomically replaces [ColumnsFile]. It does not lock the directory.
func SaveColumns(path string, names []string) error {
	root, err := openDirectory(path)
	if err == nil {
		defer root.Close()
		err = newDir(path, root).writeAtomic(ColumnsFile, true, func(f *os.File) error { return json.NewEncoder(f).Encode(names) })
	}
	if err != nil {
		return fmt.Errorf("save %s: %w", ColumnsFile, err)
	}
	return nil
}
