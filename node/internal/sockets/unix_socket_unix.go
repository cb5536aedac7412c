//go:build unix

package sockets

import (
	"cmp"
	"io/fs"
	"math"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
)

// listenAt opens a socket to which only the user can connect. It sets the mode between bind and listen,
// while every connection is still refused.
func listenAt(path string) (net.Listener, error) {
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	syscall.CloseOnExec(fd)
	syscall.ForkLock.RUnlock()

	file := os.NewFile(uintptr(fd), path)
	l := &unixListener{path: path}
	defer file.Close() // FileListener duplicates the descriptor

	if err == nil {
		err = syscall.Bind(fd, &syscall.SockaddrUnix{Name: path})
	}
	if err == nil {
		l.info, _ = os.Lstat(path) // Chmod reports a missing file
		err = l.Chmod("")          // the default, 0600
	}
	if err == nil {
		err = syscall.Listen(fd, math.MaxUint16) // the system applies its own limit
	}
	if err == nil {
		l.Listener, err = net.FileListener(file)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "listen on", Path: path, Err: err}
	}
	return l, nil
}

// InheritUnix returns the listener for a socket that the previous program has opened at path. It closes l if the file is gone.
func InheritUnix(l net.Listener, path string) (net.Listener, error) {
	info, err := os.Lstat(path)
	if err != nil {
		_ = l.Close()
		return nil, err
	}
	return &unixListener{Listener: l, path: path, info: info}, nil
}

// A unixListener changes and removes its file only as long as nothing has taken its place.
type unixListener struct {
	net.Listener
	path string
	info fs.FileInfo
	once sync.Once
}

// Exists reports whether the file at the listener's path is still its own socket.
func (l *unixListener) Exists() bool {
	current, _ := os.Lstat(l.path)
	return os.SameFile(l.info, current)
}

// Chmod sets the socket's mode, which must be a valid config.Rule.SocketMode. An empty mode means 0600.
func (l *unixListener) Chmod(mode string) error {
	if !l.Exists() {
		return fs.ErrNotExist
	}
	bits, _ := strconv.ParseUint(cmp.Or(mode, "600"), 8, 9)
	return os.Chmod(l.path, fs.FileMode(bits))
}

// File implements Inheritable, so Close then leaves the socket's file in place.
func (l *unixListener) File() (*os.File, error) {
	if !l.Exists() {
		return nil, fs.ErrNotExist
	}
	file, err := l.Listener.(*net.UnixListener).File()
	if err == nil {
		l.once.Do(func() {})
	}
	return file, err
}

func (l *unixListener) Close() error {
	l.once.Do(func() {
		if l.Exists() {
			_ = os.Remove(l.path)
		}
	})
	return l.Listener.Close()
}

// private reports whether socketDir is accessible only to the owner of dataDir, or to root.
func private(socketDir, dataDir fs.FileInfo) bool {
	socketStat, haveSocketStat := socketDir.Sys().(*syscall.Stat_t)
	dataStat, haveDataStat := dataDir.Sys().(*syscall.Stat_t)
	trustedOwner := haveSocketStat && haveDataStat && (socketStat.Uid == dataStat.Uid || socketStat.Uid == 0)
	return trustedOwner && socketDir.Mode().Perm()&0o077 == 0
}
