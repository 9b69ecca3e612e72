package network

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// connectByName treats each address as its name says.
func connectByName(ctx context.Context, _, address string) (net.Conn, error) {
	switch {
	case strings.HasPrefix(address, "silent"):
		<-ctx.Done()
		return nil, ctx.Err()
	case strings.HasPrefix(address, "refusing"):
		return nil, syscall.ECONNREFUSED
	case strings.HasPrefix(address, "unroutable"):
		return nil, syscall.ENETUNREACH
	case strings.HasPrefix(address, "distant"):
		time.Sleep(900 * time.Millisecond)
	}
	conn, _ := net.Pipe()
	return conn, nil
}

func dialForASecond(t *testing.T, d *Dialer) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := d.DialContext(ctx, "tcp", "node.test:1")
	return err
}

func TestDialerTriesAllAddresses(t *testing.T) {
	for addresses, want := range map[string]error{
		"silent working": nil,
		"silent silent silent silent silent working": nil,
		"refusing working":                           nil,
		"distant silent":                             nil,
		"unroutable refusing":                        syscall.ECONNREFUSED,
		"refusing unroutable":                        syscall.ECONNREFUSED,
		"refusing silent":                            context.DeadlineExceeded,
	} {
		bubble.Test(t, func(t *testing.T) {
			d := &Dialer{connect: connectByName, lookupHost: func(context.Context, string) ([]string, error) { return strings.Fields(addresses), nil }}
			if err := dialForASecond(t, d); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", addresses, err, want)
			}
		})
	}
}

func TestDialerOutlastsSlowLookups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const slow = 5 * time.Second
		type result struct {
			addresses []string
			err       error
		}
		var next atomic.Pointer[result]
		d := &Dialer{connect: connectByName, lookupHost: func(context.Context, string) ([]string, error) {
			time.Sleep(slow)
			return next.Load().addresses, next.Load().err
		}}
		missing := &net.DNSError{IsNotFound: true}
		// Each dial begins the lookup of its step, and uses the result of the step before.
		for i, step := range []struct {
			result
			want error
		}{
			{result{addresses: []string{"working"}}, context.DeadlineExceeded},
			{result{err: &net.DNSError{IsTimeout: true}}, nil},
			{result{addresses: []string{"refusing"}}, nil},
			{result{err: missing}, syscall.ECONNREFUSED},
			{result{err: missing}, context.DeadlineExceeded},
		} {
			next.Store(&step.result)
			if err := dialForASecond(t, d); !errors.Is(err, step.want) {
				t.Errorf("step %d: got %v, want %v", i, err, step.want)
			}
			time.Sleep(2 * slow)
		}
		if err := d.Resolve(t.Context(), "node.test:1"); !errors.Is(err, missing) {
			t.Errorf("resolving a missing name returns %v", err)
		}
		next.Store(&result{addresses: []string{"working"}})
		d.Timeout = time.Second
		if _, err := d.DialContext(t.Context(), "tcp", "node.test:1"); err != nil {
			t.Errorf("the timeout includes the lookup: %v", err)
		}
	})
}
