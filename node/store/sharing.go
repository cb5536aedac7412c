package store

import "github.com/g2g-net/g2g/node/internal/base"

// RetryWhileOpen calls change, which renames, replaces or removes a file. Windows refuses that while another process
// has the file open, so there it retries for a few seconds.
func RetryWhileOpen(change func() error) error { return base.RetryWhileOpen(change) }

// rename moves a file within the directory. See [RetryWhileOpen].
func (d *Dir) rename(from, to string) error {
	return RetryWhileOpen(func() error { return d.root.Rename(from, to) })
}

// remove deletes a file of the directory. See [RetryWhileOpen].
func (d *Dir) remove(name string) error {
	return RetryWhileOpen(func() error { return d.root.Remove(name) })
}
