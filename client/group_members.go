package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// CountMembers returns the number of members in a group of Share, or 0 if the group does not exist.
// A member that has crashed counts until its session expires.
func (c *Client) CountMembers(ctx context.Context, group string) (int, error) {
	admin, err := c.adminClient()
	if err != nil {
		return 0, err
	}
	groups, err := admin.DescribeGroups(ctx, group)
	if err = cmp.Or(err, groups[group].Err); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return 0, fmt.Errorf("describe group %s: %w", group, err)
	}
	return len(groups[group].Members), nil
}
