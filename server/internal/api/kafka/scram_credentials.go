package kafka

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

var (
	errNoCredential        = errors.New("the user has no such credential")
	errDuplicateCredential = errors.New("the request names the same credential more than once")
	errCredential          = errors.New("unacceptable credential")
)

// DescribeUserScramCredentials (key 50), version 0.
//
// Behaviour: the mechanisms and iterations of users, or of all when none are named.

func describeSCRAM(r *request, in *kmsg.DescribeUserSCRAMCredentialsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	out.Results = []kmsg.DescribeUserSCRAMCredentialsResponseResult{}
	rules := r.broker().View().Access()
	described := map[string]bool{}
	for user, mechanisms := range rules.Users() {
		if len(in.Users) > 0 && !namesUser(in.Users, user) {
			continue
		}
		if !r.reserveResponse(len(user)) {
			return nil
		}
		described[user] = true
		result := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
		result.User = user
		for _, m := range mechanisms {
			info := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
			info.Mechanism, info.Iterations = int8(m), int32(rules.Credential(m, user).Iterations)
			result.CredentialInfos = append(result.CredentialInfos, info)
		}
		out.Results = append(out.Results, result)
	}
	for _, user := range in.Users {
		if !described[user.Name] {
			described[user.Name] = true
			result := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
			result.User, result.ErrorCode, result.ErrorMessage = user.Name, r.code(errNoCredential), errorMessage(errNoCredential)
			result.CredentialInfos = []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{}
			out.Results = append(out.Results, result)
		}
	}
	return out
}

func namesUser(users []kmsg.DescribeUserSCRAMCredentialsRequestUser, name string) bool {
	for i := range users {
		if users[i].Name == name {
			return true
		}
	}
	return false
}

// AlterUserScramCredentials (key 51), version 0.
//
// Behaviour: sets and removes credentials. A user for whom anything is wrong stays as it is; the others are altered.

func alterSCRAM(r *request, in *kmsg.AlterUserSCRAMCredentialsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	rules := r.broker().View().Access()
	type change struct {
		rows []access.Row
		err  error
	}
	changes := map[string]*change{}
	var users []string
	seen := map[string]bool{}
	add := func(user string, mechanism int8, row func(access.Mechanism) (access.Row, error)) {
		c := changes[user]
		if c == nil {
			c = &change{}
			changes[user], users = c, append(users, user)
		}
		key := fmt.Sprint(mechanism, user)
		m := access.Mechanism(mechanism)
		var changed access.Row
		err := access.CheckUserName(user)
		switch {
		case err != nil:
			err = fmt.Errorf("%w: %w", err, errCredential)
		case m != access.SHA256 && m != access.SHA512:
			err = errMechanism
		case seen[key]:
			err = errDuplicateCredential
		default:
			changed, err = row(m)
		}
		seen[key] = true
		c.rows, c.err = append(c.rows, changed), errors.Join(c.err, err)
	}
	for _, d := range in.Deletions {
		add(d.Name, d.Mechanism, func(m access.Mechanism) (access.Row, error) {
			if rules.Credential(m, d.Name) == nil {
				return access.Row{}, errNoCredential
			}
			return access.CredentialRow(m, d.Name, nil), nil
		})
	}
	for _, u := range in.Upsertions {
		add(u.Name, u.Mechanism, func(m access.Mechanism) (access.Row, error) {
			c, err := access.CredentialOf(m, u.SaltedPassword, u.Salt, int(u.Iterations))
			if err != nil {
				return access.Row{}, fmt.Errorf("%w: %w", err, errCredential)
			}
			return access.CredentialRow(m, u.Name, c), nil
		})
	}
	var rows []access.Row
	for _, c := range changes {
		if c.err == nil {
			rows = append(rows, c.rows...)
		}
	}
	err := r.alterAccess(rows)
	for _, user := range users {
		result := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		result.User = user
		rejection := changes[user].err
		if rejection == nil {
			rejection = err
		}
		result.ErrorCode, result.ErrorMessage = r.code(rejection), errorMessage(rejection)
		out.Results = append(out.Results, result)
	}
	return out
}

func guardDescribeSCRAM(r *request, in *kmsg.DescribeUserSCRAMCredentialsRequest, next func() *kmsg.DescribeUserSCRAMCredentialsResponse) *kmsg.DescribeUserSCRAMCredentialsResponse {
	if r.allowsSecurity(access.Describe) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	out.ErrorCode, out.ErrorMessage = r.code(errClusterAccess), errorMessage(errClusterAccess)
	out.Results = []kmsg.DescribeUserSCRAMCredentialsResponseResult{}
	return out
}

func guardAlterSCRAM(r *request, in *kmsg.AlterUserSCRAMCredentialsRequest, next func() *kmsg.AlterUserSCRAMCredentialsResponse) *kmsg.AlterUserSCRAMCredentialsResponse {
	if r.allowsSecurity(access.Alter) {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	refuse := func(user string) {
		result := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		result.User, result.ErrorCode, result.ErrorMessage = user, r.code(errClusterAccess), errorMessage(errClusterAccess)
		out.Results = append(out.Results, result)
	}
	for _, d := range in.Deletions {
		refuse(d.Name)
	}
	for _, u := range in.Upsertions {
		refuse(u.Name)
	}
	return out
}
