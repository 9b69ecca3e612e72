package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
)

// BrokerAddress returns host:port of a broker, with brackets around an IPv6 address.
func BrokerAddress(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

// HTTPAddress checks a flag's value, which is host:port or a URL. It returns host:port, unless the URL
// says more than that and --certs do: a proxy's path, or TLS with the system's authorities.
func (l *Login) HTTPAddress(flag, text string) (string, error) {
	if text = strings.TrimSpace(text); !network.IsURL(text) && !network.HasLogin(text) {
		return text, nil
	}
	scheme, address, prefix, err := network.SplitURL(text)
	switch {
	case err != nil:
		return "", Usagef("--%s is invalid; %v", flag, err)
	case strings.HasSuffix(prefix, "/v1") || strings.HasSuffix(prefix, "/console"):
		return "", Usagef("--%s is %q; leave out /%s", flag, text, path.Base(prefix))
	case scheme == "http" && l.Certs != "":
		return "", Usagef("--%s is %s, but --certs turns on TLS; use https:// or leave out --certs", flag, text)
	case prefix != "" || scheme == "https" && l.Certs == "":
		return scheme + "://" + address + prefix, nil
	}
	return address, nil
}

const advertisedHint = "advertise an address that clients can reach: stela serve --kafka LISTEN-ADDRESS,ADVERTISED-ADDRESS"

// CheckAdvertised returns an error if none of the addresses that the nodes advertise can be dialed, or if
// one leads to another cluster. A client would otherwise retry them silently until it times out.
func CheckAdvertised(ctx context.Context, cl *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, ResponseTimeout)
	defer cancel()
	brokers := cl.DiscoveredBrokers()
	results := make(chan error, len(brokers))
	for _, broker := range brokers {
		go func() { // ends with ctx
			_, err := broker.Request(ctx, kmsg.NewPtrApiVersionsRequest())
			results <- err
		}()
	}
	var causes []string
	for range brokers {
		err := <-results
		if errors.Is(err, client.ErrForeignBroker) {
			return err
		}
		failure := dialError(err)
		if failure == nil {
			return nil
		}
		causes = append(causes, failure.Error())
	}
	if len(causes) == 0 {
		return nil
	}
	slices.Sort(causes)
	return WithHint(fmt.Errorf("the cluster responds, but its advertised addresses cannot be reached: %s", strings.Join(causes, ", ")), advertisedHint)
}

func dialError(err error) error {
	if failure, ok := errors.AsType[*net.OpError](err); ok && failure.Op == "dial" {
		return failure
	}
	return nil
}

// unreachableAfter is longer than a cluster needs to drop a dead node from its metadata.
const unreachableAfter = 5 * time.Second

// An AddressWarning is a hook for Kafka clients. It prints one warning for each advertised address
// that stays unreachable or leads to another cluster.
type AddressWarning struct {
	out io.Writer

	mu     sync.Mutex // guards the maps and out
	since  map[string]time.Time
	warned map[string]bool
}

// NewAddressWarning returns a hook that several clients may share.
func NewAddressWarning(out io.Writer) *AddressWarning {
	return &AddressWarning{out: out, since: map[string]time.Time{}, warned: map[string]bool{}}
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (w *AddressWarning) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	address := BrokerAddress(broker.Host, broker.Port)
	since, failing := w.since[address]
	switch {
	case broker.NodeID < 0: // The user named this address.
	case dialError(err) == nil && !errors.Is(err, client.ErrForeignBroker):
		delete(w.since, address)
	case !failing:
		w.since[address] = time.Now()
	case time.Since(since) >= unreachableAfter && !w.warned[address]:
		w.warned[address] = true
		if failure := dialError(err); failure != nil {
			err = fmt.Errorf("node %d advertises %s, which cannot be reached (%w); if the node is running, %s", broker.NodeID, address, failure, advertisedHint)
		}
		fmt.Fprintf(w.out, "warning: %v\n", err)
	}
}
