package faultnet

import (
	"encoding/binary"
	"fmt"
	"net"
	"sync"
	"syscall"
)

// The types and constants below mirror those of the kernel; see sock_diag(7).

const (
	sockDiagByFamily = 20
	allStates        = ^uint32(0)
	noCookie         = ^uint32(0)
)

// diagSocketID is struct inet_diag_sockid. Ports and addresses are in network byte order.
type diagSocketID struct {
	LocalPort, RemotePort [2]byte
	LocalIP, RemoteIP     [16]byte
	Interface             uint32
	Cookie                [2]uint32
}

// diagRequest is a netlink header followed by struct inet_diag_req_v2.
type diagRequest struct {
	Header           syscall.NlMsghdr
	Family, Protocol uint8
	_                [2]uint8
	States           uint32
	ID               diagSocketID
}

// diagResponse is a netlink header followed by struct inet_diag_msg.
type diagResponse struct {
	Header syscall.NlMsghdr
	_      [4]uint8 // family, state, timer and retransmissions
	ID     diagSocketID
	_      [4]uint32 // expiry, queue lengths and user
	Inode  uint32
}

// canQuery reports whether queryInode works on this kernel, by trying it on a listening socket.
var canQuery = sync.OnceValue(func() bool {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return false
	}
	defer l.Close()
	_, err = queryInode(l.Addr().(*net.TCPAddr), &net.TCPAddr{})
	return err == nil
})

// queryInode asks the kernel for the inode of one IPv4 TCP socket. Unlike a scan of /proc/net/tcp, it takes
// constant time, and cannot miss the socket while others are opened and closed.
func queryInode(local, remote *net.TCPAddr) (uint64, error) {
	request := diagRequest{Family: syscall.AF_INET, Protocol: syscall.IPPROTO_TCP, States: allStates}
	request.Header = syscall.NlMsghdr{Len: uint32(binary.Size(request)), Type: sockDiagByFamily, Flags: syscall.NLM_F_REQUEST}
	request.ID.Cookie = [2]uint32{noCookie, noCookie}
	binary.BigEndian.PutUint16(request.ID.LocalPort[:], uint16(local.Port))
	binary.BigEndian.PutUint16(request.ID.RemotePort[:], uint16(remote.Port))
	copy(request.ID.LocalIP[:], local.IP.To4())
	copy(request.ID.RemoteIP[:], remote.IP.To4())
	message, err := binary.Append(nil, binary.NativeEndian, request)
	if err != nil {
		return 0, err
	}

	fd, err := syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, syscall.NETLINK_INET_DIAG)
	if err != nil {
		return 0, err
	}
	defer syscall.Close(fd)
	if _, err := syscall.Write(fd, message); err != nil {
		return 0, err
	}
	answer := make([]byte, 1024)
	if _, err := syscall.Read(fd, answer); err != nil { // the kernel has answered by the time that Write returns
		return 0, err
	}
	var response diagResponse
	if _, err := binary.Decode(answer, binary.NativeEndian, &response); err != nil {
		return 0, err
	}
	if response.Header.Type != sockDiagByFamily {
		return 0, fmt.Errorf("the kernel reports no socket from %v to %v", local, remote)
	}
	return uint64(response.Inode), nil
}
