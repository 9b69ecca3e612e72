package pod

import (
	"context"
	"time"
)

// rackTimeout is how long a pod tries to read its machine's labels. A rack only saves traffic, so the node
// then starts without one.
const rackTimeout = 12 * time.Second

// Rack returns a label of the machine on which the pod runs. If it cannot, it logs why and returns "".
func (p *Pod) Rack(ctx context.Context, machine, label string) string {
	ctx, cancel := context.WithTimeout(ctx, rackTimeout)
	defer cancel()
	var labels map[string]string
	err := p.retry(ctx, "the pod cannot read the labels of its machine", func() (err error) {
		labels, err = p.API.MachineLabels(ctx, machine)
		return err
	})
	if err != nil {
		p.Logger.Warn("the node starts without a rack: restart the pod when it can read its machine", "machine", machine)
	} else if labels[label] == "" {
		p.Logger.Warn("the node starts without a rack: add the label to the machine, and restart the pod", "machine", machine, "label", label)
	}
	return labels[label]
}
