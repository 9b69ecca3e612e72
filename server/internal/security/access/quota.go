package access

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math"
	"net/netip"
	"slices"
)

// A QuotaType is what a quota limits.
type QuotaType byte

// The types of quotas. Their numbers are in rows.
const (
	ProducerByteRate       QuotaType = iota + 1 // bytes of Produce requests a second
	ConsumerByteRate                            // bytes of Fetch responses a second
	RequestPercentage                           // of the time of one core
	ControllerMutationRate                      // partitions created and deleted a second
	ConnectionCreationRate                      // connections a second
)

// quotaNames are Kafka's.
var quotaNames = map[QuotaType]string{
	ProducerByteRate: "producer_byte_rate", ConsumerByteRate: "consumer_byte_rate", RequestPercentage: "request_percentage",
	ControllerMutationRate: "controller_mutation_rate", ConnectionCreationRate: "connection_creation_rate",
}

func (t QuotaType) String() string { return quotaNames[t] }

// ParseQuotaType returns the type with Kafka's name.
func ParseQuotaType(name string) (QuotaType, error) {
	for t, known := range quotaNames {
		if known == name {
			return t, nil
		}
	}
	return 0, fmt.Errorf("unknown quota %q: %w", name, ErrInvalid)
}

// An EntityName is a user, a client id or an IP address in a QuotaEntity. The zero value says that the entity has none.
type EntityName string

// DefaultEntity is the name of all those that have no quota of their own.
const DefaultEntity EntityName = "*"

// NamedEntity returns the name of one of them.
func NamedEntity(name string) EntityName { return "=" + EntityName(name) }

// Name returns the name, or nil for DefaultEntity.
func (n EntityName) Name() *string {
	if n == DefaultEntity {
		return nil
	}
	return new(string(n[1:]))
}

// A QuotaEntity is whom a quota is for: a user, a client id, a client id of a user, or an IP address.
type QuotaEntity struct {
	User, ClientID, IP EntityName
}

// The types of a QuotaEntity's names.
const (
	UserEntity     = "user"
	ClientIDEntity = "client-id"
	IPEntity       = "ip"
)

// Names yields the names that the entity has, with their types.
func (e *QuotaEntity) Names() iter.Seq2[string, EntityName] {
	return func(yield func(string, EntityName) bool) {
		_ = (e.User == "" || yield(UserEntity, e.User)) &&
			(e.ClientID == "" || yield(ClientIDEntity, e.ClientID)) &&
			(e.IP == "" || yield(IPEntity, e.IP))
	}
}

// Add adds a name, nil for the default. IP addresses get the form in which clients' addresses are compared with them.
func (e *QuotaEntity) Add(kind string, name *string) error {
	field := map[string]*EntityName{UserEntity: &e.User, ClientIDEntity: &e.ClientID, IPEntity: &e.IP}[kind]
	switch {
	case field == nil:
		return fmt.Errorf("unknown type %q of a quota's entity: use %s, %s or %s: %w", kind, UserEntity, ClientIDEntity, IPEntity, ErrInvalid)
	case *field != "":
		return fmt.Errorf("a quota's entity has more than one name of type %s: %w", kind, ErrInvalid)
	case name == nil:
		*field = DefaultEntity
		return nil
	case *name == "" || len(*name) > maxNameBytes:
		return fmt.Errorf("%s of %d bytes: use 1 to %d: %w", kind, len(*name), maxNameBytes, ErrInvalid)
	case kind == IPEntity:
		ip, err := netip.ParseAddr(*name)
		if err != nil {
			return fmt.Errorf("%q is not an IP address: %w", *name, ErrInvalid)
		}
		*field = NamedEntity(ip.Unmap().String())
		return nil
	}
	*field = NamedEntity(*name)
	return nil
}

// A Quota is one limit of an entity.
type Quota struct {
	Entity QuotaEntity
	Type   QuotaType
}

// Check returns an error that wraps ErrInvalid for a quota that could not apply to anybody.
func (q *Quota) Check(limit float64) error {
	e := &q.Entity
	switch {
	case *e == QuotaEntity{}:
		return fmt.Errorf("a quota needs a user, a client id or an IP address: %w", ErrInvalid)
	case e.IP != "" && (e.User != "" || e.ClientID != ""):
		return fmt.Errorf("a quota is either for an IP address or for a user and client id: %w", ErrInvalid)
	case (q.Type == ConnectionCreationRate) != (e.IP != ""):
		return fmt.Errorf("%s is not a quota of this type of entity: %w", q.Type, ErrInvalid)
	case math.IsNaN(limit) || math.IsInf(limit, 0) || limit < 0:
		return fmt.Errorf("%s=%g: use a number that is not negative: %w", q.Type, limit, ErrInvalid)
	}
	return nil
}

// Quotas are the quotas as of one moment. They never change; nil has none.
type Quotas struct {
	limits table[Quota, float64]
}

// All yields the quotas sorted by entity and type.
func (q *Quotas) All() iter.Seq2[Quota, float64] {
	return func(yield func(Quota, float64) bool) {
		if q == nil {
			return
		}
		limits := maps.Collect(q.limits.all)
		sorted := slices.SortedFunc(maps.Keys(limits), func(a, b Quota) int {
			return cmp.Or(cmp.Compare(a.Entity.User, b.Entity.User), cmp.Compare(a.Entity.ClientID, b.Entity.ClientID),
				cmp.Compare(a.Entity.IP, b.Entity.IP), cmp.Compare(a.Type, b.Type))
		})
		for _, quota := range sorted {
			if !yield(quota, limits[quota]) {
				return
			}
		}
	}
}

// Count returns how many there are.
func (q *Quotas) Count() int {
	if q == nil {
		return 0
	}
	return q.limits.count
}

// A Limit is the quota that applies to a client. All clients with the same User, ClientID and IP share it.
type Limit struct {
	Type  QuotaType // 0: there is no limit
	Value float64

	User, ClientID, IP string
}

// ForClient returns the limit of a user's client. The most specific quota wins, in Kafka's order.
func (q *Quotas) ForClient(t QuotaType, user, clientID string) Limit {
	u, c := NamedEntity(user), NamedEntity(clientID)
	for _, entity := range [...]QuotaEntity{
		{User: u, ClientID: c},
		{User: u, ClientID: DefaultEntity},
		{User: u},
		{User: DefaultEntity, ClientID: c},
		{User: DefaultEntity, ClientID: DefaultEntity},
		{User: DefaultEntity},
		{ClientID: c},
		{ClientID: DefaultEntity},
	} {
		if value, ok := q.limits.lookup(Quota{entity, t}); ok {
			limit := Limit{Type: t, Value: value}
			if entity.User != "" {
				limit.User = user
			}
			if entity.ClientID != "" {
				limit.ClientID = clientID
			}
			return limit
		}
	}
	return Limit{}
}

// ForIP returns the limit of connections from an address.
func (q *Quotas) ForIP(ip netip.Addr) Limit {
	name := ip.Unmap().WithZone("").String()
	for _, entity := range [...]QuotaEntity{{IP: NamedEntity(name)}, {IP: DefaultEntity}} {
		if value, ok := q.limits.lookup(Quota{entity, ConnectionCreationRate}); ok {
			return Limit{Type: ConnectionCreationRate, Value: value, IP: name}
		}
	}
	return Limit{}
}
