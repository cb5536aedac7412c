package sockets

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file uses sock_diag(7), with which the kernel returns only the listeners. Reading /proc/net/tcp would make it walk
// its table of connections too.

// These constants are from linux/inet_diag.h and linux/unix_diag.h.
const (
	onlyListeners = 1 << unix.BPF_TCP_LISTEN // a set of states, which UnixPresence sockets share with TCPPresence
	inetV6Only    = 11                       // INET_DIAG_SKV6ONLY
	unixShowFile  = 2                        // UDIAG_SHOW_VFS
	unixFile      = 1                        // UNIX_DIAG_VFS
	minorBits     = 20                       // of a device number within the kernel
)

// maxDatagram is the most that the kernel sends at once in a dump.
const maxDatagram = 32 << 10

// inetRequest is struct inet_diag_req_v2.
type inetRequest struct {
	Family, Protocol uint8
	_                [2]byte
	States           uint32
	Port             [2]byte // big-endian
	_                [46]byte
}

// inetSocket is struct inet_diag_msg.
type inetSocket struct {
	_       [8]byte
	Address [16]byte
	_       [48]byte
}

// unixRequest is struct unix_diag_req.
type unixRequest struct {
	Family uint8
	_      [3]byte
	States uint32
	_      [4]byte
	Show   uint32
	_      [8]byte
}

// unixSocket is struct unix_diag_msg.
type unixSocket struct {
	_    uint8
	Type uint8
	_    [14]byte
}

// listedSocketFile is struct unix_diag_vfs.
type listedSocketFile struct{ Inode, Device uint32 }

// tcpListeners returns the listeners on a port.
func tcpListeners(port uint16) (listeners []listener, err error) {
	request := inetRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, States: onlyListeners}
	binary.BigEndian.PutUint16(request.Port[:], port)
	err = dump(request, func(s inetSocket, _ []byte) {
		listeners = append(listeners, listener{address: netip.AddrFrom4([4]byte(s.Address[:4]))})
	})
	if err != nil {
		return nil, err
	}

	request.Family = unix.AF_INET6
	err = dump(request, func(s inetSocket, attributes []byte) {
		v6Only := attribute[bool](attributes, inetV6Only)
		address := netip.AddrFrom16(s.Address)
		listeners = append(listeners, listener{address: address.Unmap(), dualStack: !v6Only && !address.Is4In6()})
	})
	return listeners, err
}

// UnixPresence returns the state of the UnixPresence socket at path. That is PresenceUnknown if this process may not connect to it.
func UnixPresence(path string) Presence {
	var stat unix.Stat_t
	err := errors.Join(unix.Stat(path, &stat), unix.Access(path, unix.W_OK))
	if errors.Is(err, unix.ENOENT) {
		return Absent
	}
	if err != nil {
		return PresenceUnknown
	}

	// Compare files instead of paths, because the server may have bound a relative path, or one in another mount.
	device := uint64(stat.Dev) //nolint:unconvert // its type depends on the architecture
	file := listedSocketFile{
		Inode:  uint32(stat.Ino), //nolint:gosec // the kernel truncates it too
		Device: unix.Major(device)<<minorBits | unix.Minor(device),
	}

	state := Absent
	err = dump(unixRequest{Family: unix.AF_UNIX, States: onlyListeners, Show: unixShowFile}, func(s unixSocket, attributes []byte) {
		if s.Type == unix.SOCK_STREAM && attribute[listedSocketFile](attributes, unixFile) == file {
			state = Present
		}
	})
	if err != nil {
		return PresenceUnknown
	}
	return state
}

// dump sends a request to the kernel, and calls found with each socket in the response, and with its attributes.
func dump[Socket any](request any, found func(s Socket, attributes []byte)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()

	if err := send(fd, request); err != nil {
		return err
	}

	buffer := make([]byte, maxDatagram)
	for {
		// The kernel prepares each datagram during the previous call, so this one never has to wait.
		n, _, err := unix.Recvfrom(fd, buffer, unix.MSG_DONTWAIT)
		if err != nil {
			return err
		}
		messages, err := syscall.ParseNetlinkMessage(buffer[:n])
		if err != nil {
			return err
		}

		for _, m := range messages {
			if m.Header.Type == unix.NLMSG_DONE || m.Header.Type == unix.NLMSG_ERROR {
				return errorOf(m)
			}
			var s Socket
			size, err := binary.Decode(m.Data, binary.NativeEndian, &s)
			if err != nil {
				return err
			}
			found(s, m.Data[size:])
		}
	}
}

// send asks the kernel for a dump.
func send(fd int, request any) error {
	body, err := binary.Append(nil, binary.NativeEndian, request)
	if err != nil {
		return err
	}
	header, err := binary.Append(nil, binary.NativeEndian, unix.NlMsghdr{
		Len:  uint32(unix.SizeofNlMsghdr + len(body)), //nolint:gosec // a request has a fixed size
		Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST | unix.NLM_F_DUMP,
	})
	if err != nil {
		return err
	}
	return unix.Sendto(fd, slices.Concat(header, body), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})
}

// errorOf returns the error in the last message of a response, or nil. A kernel that was built without the table reports
// that here.
func errorOf(last syscall.NetlinkMessage) error {
	var code int32
	if _, err := binary.Decode(last.Data, binary.NativeEndian, &code); err != nil {
		return err
	}
	if code < 0 {
		return unix.Errno(-code)
	}
	return nil
}

// attribute returns the value of the netlink attribute of a kind, or the zero value if there is none.
func attribute[Value any](attributes []byte, kind uint16) (value Value) {
	for {
		var header unix.NlAttr
		_, err := binary.Decode(attributes, binary.NativeEndian, &header)
		size := int(header.Len)
		if err != nil || size < unix.SizeofNlAttr || size > len(attributes) {
			return value
		}
		if header.Type == kind {
			_, _ = binary.Decode(attributes[unix.SizeofNlAttr:size], binary.NativeEndian, &value) // a short one leaves value zero
			return value
		}

		padded := (size + unix.NLA_ALIGNTO - 1) &^ (unix.NLA_ALIGNTO - 1)
		attributes = attributes[min(padded, len(attributes)):]
	}
}
