package link

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// An edit turns a node's response into that of another broker.
type edit func(kmsg.Request, kmsg.Response)

// imitate edits the source's responses to the links that start from now on.
func (m *move) imitate(change edit) {
	m.from.imitate(change)
	m.config.Source = m.from.client()
}

// imitateShareGroups is imitate for a source that reports no progress of its share groups, as Kafka.
func (m *move) imitateShareGroups(change edit) {
	m.from.imitateWith(func(request kmsg.Request) {
		if describe, ok := request.(*kmsg.DescribeShareGroupOffsetsRequest); ok {
			describe.Groups[0].UnknownTags = kmsg.Tags{}
		}
	}, change)
	m.config.Source = m.from.client()
}

// imitate edits the responses to the clients that are created from now on.
func (s *side) imitate(change edit) { s.imitateWith(func(kmsg.Request) {}, change) }

// imitateWith also lets a function see and change each request before it is sent. The edit may be nil.
func (s *side) imitateWith(prepare func(kmsg.Request), change edit) {
	s.options = []kgo.Opt{kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
		conn, err := s.nodes.Pipes.Host("client").Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return &editedConn{Conn: conn, prepare: prepare, change: change}, nil
	})}
}

type editedConn struct {
	net.Conn
	prepare  func(kmsg.Request)
	change   edit
	requests sync.Map // by correlation id
	unread   bytes.Buffer
}

// Write relies on franz-go, which writes one whole request at a time.
func (c *editedConn) Write(frame []byte) (int, error) {
	header := kbin.Reader{Src: bytes.Clone(frame[4:])}
	request := kmsg.RequestForKey(header.Int16())
	request.SetVersion(header.Int16())
	id := header.Uint32()
	if header.NullableString(); request.IsFlexible() {
		kmsg.SkipTags(&header)
	}
	if err := request.ReadFrom(header.Src); err != nil {
		return 0, err
	}
	c.requests.Store(id, request)
	c.prepare(request)
	sent := request.AppendTo(bytes.Clone(frame[:len(frame)-len(header.Src)]))
	binary.BigEndian.PutUint32(sent, uint32(len(sent)-4))
	_, err := c.Conn.Write(sent)
	return len(frame), err
}

func (c *editedConn) Read(into []byte) (int, error) {
	if c.unread.Len() == 0 {
		if err := c.readResponse(); err != nil {
			return 0, err
		}
	}
	return c.unread.Read(into)
}

func (c *editedConn) readResponse() error {
	var size uint32
	if err := binary.Read(c.Conn, binary.BigEndian, &size); err != nil {
		return err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(c.Conn, frame); err != nil {
		return err
	}
	stored, _ := c.requests.LoadAndDelete(binary.BigEndian.Uint32(frame))
	if request := stored.(kmsg.Request); c.change != nil && request.Key() != kmsg.ApiVersions.Int16() {
		response, header := request.ResponseKind(), 4
		if request.IsFlexible() {
			header++ // for the number of tags
		}
		if err := response.ReadFrom(frame[header:]); err != nil {
			return err
		}
		c.change(request, response)
		frame = response.AppendTo(frame[:header:header])
	}
	c.unread.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return nil
}

// editFetches visits each partition of each response to a fetch.
func editFetches(change func(*kmsg.FetchRequest, *kmsg.FetchResponseTopicPartition)) edit {
	return func(request kmsg.Request, response kmsg.Response) {
		if fetched, ok := response.(*kmsg.FetchResponse); ok {
			for _, t := range fetched.Topics {
				for i := range t.Partitions {
					change(request.(*kmsg.FetchRequest), &t.Partitions[i])
				}
			}
		}
	}
}
