package access

import "net/netip"

// CanonicalHost returns an IP address as it is compared: an IPv6 address has many spellings, and a zone names one of our own
// interfaces. What is no address stays as it is.
func CanonicalHost(host string) string {
	address, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}
	return address.Unmap().WithZone("").String()
}
