package network

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

const (
	// lookupTimeout lets the resolver get past a silent name server for each of several search domains.
	lookupTimeout = time.Minute
	// lookupPatience is how long a dial waits for a lookup if it knows earlier addresses of the name.
	lookupPatience = 200 * time.Millisecond
	// attemptSpread is the time within which a dial begins to connect to all addresses of a name.
	attemptSpread = 500 * time.Millisecond
)

// A Dialer connects although one name server, or one address of a name, is silent. A net.Dialer with a short
// timeout never does, because each dial spends all its time on the same server or address.
//
// A lookup outlives the dial that began it, and later dials use its result until a newer one arrives. The
// addresses of a name are tried in quick succession, without giving up on the earlier ones (RFC 8305).
// The zero value is ready for use.
type Dialer struct {
	// Timeout limits the time to connect, which does not include the lookup. 0 leaves that to the context.
	Timeout time.Duration

	// Tests replace the operating system with these two.
	lookupHost func(ctx context.Context, host string) ([]string, error)
	connect    func(ctx context.Context, protocol, address string) (net.Conn, error)

	mu      sync.Mutex         // guards lookups
	lookups map[string]*lookup // the newest of each name
}

// A lookup is one request to the resolver.
type lookup struct {
	began   time.Time
	earlier []string      // the addresses that were known then
	done    chan struct{} // closed once the fields below are set

	addresses []string // the earlier ones if the name servers have failed
	err       error
}

// DialContext is like that of net.Dialer.
func (d *Dialer) DialContext(ctx context.Context, protocol, address string) (net.Conn, error) {
	addresses := []string{address}
	if host, port, ok := splitName(address); ok {
		found, err := d.addressesOf(ctx, host)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: protocol, Err: err}
		}
		addresses = nil
		for _, ip := range found {
			addresses = append(addresses, net.JoinHostPort(ip, port))
		}
	}
	if d.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Timeout)
		defer cancel()
	}
	return d.connectToAny(ctx, protocol, addresses)
}

// Resolve waits for a lookup of the name in an address, so that the next dial does not have to.
func (d *Dialer) Resolve(ctx context.Context, address string) error {
	host, _, ok := splitName(address)
	if !ok {
		return nil
	}
	l := d.begin(host)
	select {
	case <-l.done:
		return l.err
	case <-ctx.Done():
		return interruptedLookup(ctx, host)
	}
}

// splitName reports whether an address has a name that needs a lookup.
func splitName(address string) (host, port string, ok bool) {
	host, port, err := net.SplitHostPort(address)
	_, notNumeric := netip.ParseAddr(host)
	return host, port, err == nil && host != "" && notNumeric != nil
}

func interruptedLookup(ctx context.Context, host string) error {
	return &net.DNSError{Name: host, Err: "no response from the name servers yet", UnwrapErr: ctx.Err(), IsTimeout: errors.Is(ctx.Err(), context.DeadlineExceeded)}
}

func (d *Dialer) addressesOf(ctx context.Context, host string) ([]string, error) {
	l := d.begin(host)
	var impatient <-chan time.Time
	if len(l.earlier) > 0 {
		impatient = time.After(lookupPatience - time.Since(l.began))
	}
	select {
	case <-l.done:
		if len(l.addresses) == 0 {
			return nil, l.err
		}
		return l.addresses, nil
	case <-impatient:
		return l.earlier, nil
	case <-ctx.Done():
		return nil, interruptedLookup(ctx, host)
	}
}

// begin returns the running lookup of a name, or starts one.
func (d *Dialer) begin(host string) *lookup {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := &lookup{began: time.Now(), done: make(chan struct{})}
	if last := d.lookups[host]; last != nil {
		select {
		case <-last.done:
			l.earlier = last.addresses
		default:
			return last
		}
	}
	if d.lookups == nil {
		d.lookups = map[string]*lookup{}
	}
	d.lookups[host] = l
	go d.run(l, host) // ends after lookupTimeout at the latest
	return l
}

func (d *Dialer) run(l *lookup, host string) {
	defer close(l.done)
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	lookupHost := d.lookupHost
	if lookupHost == nil {
		lookupHost = net.DefaultResolver.LookupHost
	}
	l.addresses, l.err = lookupHost(ctx, host)
	// The address of a name that no longer exists may have been given to another machine.
	if failure, ok := errors.AsType[*net.DNSError](l.err); ok && !failure.IsNotFound {
		l.addresses = l.earlier
	}
}

// connectToAny returns the first connection to one of the addresses.
func (d *Dialer) connectToAny(ctx context.Context, protocol string, addresses []string) (net.Conn, error) {
	connect := d.connect
	if connect == nil {
		connect = new(net.Dialer).DialContext
	}
	if len(addresses) == 1 {
		return connect(ctx, protocol, addresses[0])
	}
	type attempt struct {
		conn net.Conn
		err  error
	}
	attempts, returned := make(chan attempt), make(chan struct{})
	defer close(returned)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var failure error
	for begun, failed := 0, 0; failed < len(addresses); {
		var next <-chan time.Time
		if begun < len(addresses) {
			go func(address string) { // ends with ctx
				conn, err := connect(ctx, protocol, address)
				select {
				case attempts <- attempt{conn, err}:
				case <-returned:
					if err == nil {
						_ = conn.Close() // Nothing was sent on it.
					}
				}
			}(addresses[begun])
			begun++
			next = time.After(attemptSpread / time.Duration(len(addresses)))
		}
		select {
		case <-next:
		case a := <-attempts:
			if a.err == nil {
				return a.conn, nil
			}
			// Callers take a refusal for the end of a process, so a silent address overrides it.
			if failed++; failure == nil || ctx.Err() != nil || errors.Is(a.err, syscall.ECONNREFUSED) {
				failure = a.err
			}
		}
	}
	return nil, failure
}
