package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeCluster (key 60), versions 0 to 2.
//
// Behaviour: returns the brokers that this node or a leader can reach, with their addresses for the listener
// through which the client is connected.
//
// Versions: 1 can ask for controllers, which are not separate from the brokers here; 2 can ask for fenced
// brokers, which are those that cannot be reached.

func describeCluster(r *request, in *kmsg.DescribeClusterRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeClusterResponse)
	const endpointBrokers, endpointControllers = 1, 2
	out.EndpointType = endpointBrokers
	out.Brokers = []kmsg.DescribeClusterResponseBroker{}
	if in.Version >= 1 && in.EndpointType != endpointBrokers {
		err := errEndpointType
		if in.EndpointType == endpointControllers {
			err = errControllers
		}
		out.EndpointType, out.ErrorCode, out.ErrorMessage = in.EndpointType, r.code(err), errorMessage(err)
		return out
	}
	replicas := r.broker().Replicas(r.ctx)
	brokers := r.connection.reachableEndpoints(replicas)
	for _, e := range r.connection.endpoints() {
		fenced := !slices.Contains(brokers, e)
		if fenced && (!in.IncludeFencedBrokers || !slices.Contains(replicas.Nodes(), e.node)) {
			continue
		}
		b := kmsg.NewDescribeClusterResponseBroker()
		b.NodeID, b.Host, b.Port, b.IsFenced = e.node, e.host, e.port, fenced
		if e.rack != "" {
			b.Rack = new(e.rack)
		}
		out.Brokers = append(out.Brokers, b)
	}
	out.ClusterID = r.broker().ClusterID()
	out.ControllerID = r.connection.controller(brokers)
	if in.IncludeClusterAuthorizedOperations {
		out.ClusterAuthorizedOperations = clusterOperations
	}
	return out
}
