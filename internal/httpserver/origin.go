package httpserver

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"
)

// Any web page can make a browser send requests to servers that only the browser's machine or
// network can reach, with the credentials that the browser remembers. Two checks reject them:
//
//   - A page that addresses this server directly is given away by the Origin header.
//   - A page can also point its own host name at 127.0.0.1 (DNS rebinding), so that Origin and Host
//     agree. It then has no credentials for this server, and Host has a foreign name.

// Hosts are the names under which clients may reach a server, besides those of its machine and IP
// addresses.
type Hosts struct {
	// Address is the host:port that the server was told to listen on. Its host may be a name.
	Address string
	// Allowed are further names, each with an optional port, such as that of a reverse proxy. Pages
	// from these hosts may send requests.
	Allowed []string
	// LoginRequired turns off the check of the Host header, because a page cannot log in.
	LoginRequired bool
}

var hostPattern = regexp.MustCompile(`^([\w-]+(\.[\w-]+)*\.?|\[[0-9a-fA-F:.]+\])(:\d{1,5})?$`)

// CheckAllowedHosts returns an error for the first entry of Hosts.Allowed that can never match.
func CheckAllowedHosts(allowed []string) error {
	for _, host := range allowed {
		if !hostPattern.MatchString(host) {
			return fmt.Errorf("allowed host %q: write a name such as shop.example.com or localhost:3000, without a scheme, path or wildcard", host)
		}
	}
	return nil
}

// SetHosts sets the names of the server. Call it before Serve.
func (s *Server) SetHosts(hosts Hosts) { s.hosts = hosts }

// allows reports whether Allowed covers a host with an optional port.
func (h *Hosts) allows(address string) bool {
	name, port := splitHost(address)
	return slices.ContainsFunc(h.Allowed, func(allowed string) bool {
		allowedName, allowedPort := splitHost(allowed)
		// Browsers leave out the default port of the scheme.
		isDefault := port == "" && (allowedPort == "80" || allowedPort == "443")
		return name == allowedName && (allowedPort == "" || allowedPort == port || isDefault)
	})
}

// splitHost returns the canonical name and the port, if any, of an address.
func splitHost(address string) (name, port string) {
	parsed := url.URL{Host: address}
	return strings.ToLower(strings.TrimSuffix(parsed.Hostname(), ".")), parsed.Port()
}

// machineName returns the canonical host name of this machine, which /etc/hosts often maps to loopback.
func machineName() string {
	name, _ := os.Hostname() // Without one, only the other names count.
	name, _ = splitHost(name)
	return name
}

// isLocalName reports whether a canonical name is one that systems give to their loopback address.
func isLocalName(name string) bool {
	return slices.Contains([]string{"localhost", "localhost.localdomain", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback"}, name) ||
		strings.HasSuffix(name, ".localhost") || name == machineName()
}

func isLoopback(address net.Addr) bool {
	tcp, ok := address.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// checkSite returns the response to a request that a page of another site has caused, or nil.
func (s *Server) checkSite(r *Request) error {
	header := &r.HTTP.Request.Header
	switch origin := header.Peek("Origin"); {
	case len(origin) > 0 && string(header.Peek("Sec-Fetch-Site")) == "same-origin":
		// A proxy may have replaced Host. Pages cannot set this header, and browsers send it only over
		// TLS or to localhost, where a name cannot be rebound.
	case len(origin) > 0:
		_, host, _ := strings.Cut(string(origin), "://")
		if host == "" || !strings.EqualFold(host, string(header.Host())) && !s.hosts.allows(host) {
			return s.forbid("pages from %.100q may not send requests here; to trust them, add their host to --allowed-hosts", origin)
		}
	case !header.IsGet() && !header.IsHead():
		// Some privacy tools remove Origin. GET is exempt, so that links to this server work.
		if site := string(header.Peek("Sec-Fetch-Site")); site == "cross-site" || site == "same-site" {
			return s.forbid("pages of other sites may not send requests here")
		}
	}
	if s.hosts.LoginRequired {
		return nil
	}
	return r.CheckHost()
}

// CheckHost returns a *Problem if a request to a loopback listener names a foreign host. The server
// calls it for every request, unless Hosts.LoginRequired is set.
func (r *Request) CheckHost() error {
	s := r.server
	if !s.loopback {
		return nil
	}
	host := string(r.HTTP.Request.Header.Host())
	name, _ := splitHost(host)
	if _, err := netip.ParseAddr(name); err == nil {
		return nil // No DNS record was involved, so none can have been rebound.
	}
	own, _ := splitHost(s.hosts.Address)
	if name == "" || name == own || s.hosts.allows(host) || isLocalName(name) {
		return nil
	}
	return s.forbid("%.100q is not a name of this server; use localhost, or add the name to --allowed-hosts", name)
}

func (s *Server) forbid(format string, args ...any) error {
	return s.config.Reject(fasthttp.StatusForbidden, fmt.Errorf(format, args...))
}
