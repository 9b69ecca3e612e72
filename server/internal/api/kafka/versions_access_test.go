package kafka_test

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// walkACLs adds an ACL, finds it and removes it, whichever of the three keys is tried.
func walkACLs(a *apiTest) {
	name := fmt.Sprintf("walk-%d", a.version)
	create := kmsg.NewPtrCreateACLsRequest()
	acl := kmsg.NewCreateACLsRequestCreation()
	acl.ResourceType, acl.ResourceName, acl.ResourcePatternType = kmsg.ACLResourceTypeTopic, name, kmsg.ACLResourcePatternTypePrefixed
	acl.Principal, acl.Host, acl.Operation, acl.PermissionType = "User:walker", "*", kmsg.ACLOperationRead, kmsg.ACLPermissionTypeAllow
	bad := acl
	bad.Principal = "walker"
	create.Creations = []kmsg.CreateACLsRequestCreation{acl, bad}
	created := a.roundTrip(create).(*kmsg.CreateACLsResponse)
	a.code("create", created.Results[0].ErrorCode, 0)
	a.code("a principal without a type", created.Results[1].ErrorCode, 42)

	describe := kmsg.NewPtrDescribeACLsRequest()
	describe.ResourceType, describe.ResourceName, describe.ResourcePatternType = kmsg.ACLResourceTypeTopic, new(name+"-a"), kmsg.ACLResourcePatternTypeMatch
	describe.Operation, describe.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	found := a.roundTrip(describe).(*kmsg.DescribeACLsResponse)
	a.check("describe", len(found.Resources) == 1 && found.Resources[0].ResourceName == name && len(found.Resources[0].ACLs) == 1 && found.Resources[0].ACLs[0].Principal == "User:walker", found)

	remove := kmsg.NewPtrDeleteACLsRequest()
	filter := kmsg.NewDeleteACLsRequestFilter()
	filter.ResourceType, filter.ResourceName, filter.ResourcePatternType = kmsg.ACLResourceTypeAny, new(name), kmsg.ACLResourcePatternTypeAny
	filter.Operation, filter.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	remove.Filters = append(remove.Filters, filter)
	removed := a.roundTrip(remove).(*kmsg.DeleteACLsResponse)
	a.check("delete", len(removed.Results) == 1 && len(removed.Results[0].MatchingACLs) == 1, removed)
	a.check("gone", len(a.roundTrip(describe).(*kmsg.DescribeACLsResponse).Resources) == 0, "still there")
}

func walkSCRAM(a *apiTest) {
	alter := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, user := range []string{"walker", ""} {
		set := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
		set.Name, set.Mechanism, set.Iterations, set.Salt, set.SaltedPassword = user, 1, 4096, []byte("salt"), make([]byte, 32)
		alter.Upsertions = append(alter.Upsertions, set)
	}
	few := alter.Upsertions[0]
	few.Name, few.Iterations = "few", 1
	alter.Upsertions = append(alter.Upsertions, few)
	altered := a.roundTrip(alter).(*kmsg.AlterUserSCRAMCredentialsResponse)
	for i, code := range []int16{0, 93, 93} {
		a.code("set "+altered.Results[i].User, altered.Results[i].ErrorCode, code)
	}
	describe := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range []string{"walker", "nobody"} {
		user := kmsg.NewDescribeUserSCRAMCredentialsRequestUser()
		user.Name = name
		describe.Users = append(describe.Users, user)
	}
	described := a.roundTrip(describe).(*kmsg.DescribeUserSCRAMCredentialsResponse)
	a.check("describe", len(described.Results) == 2 && described.Results[0].CredentialInfos[0].Iterations == 4096, described)
	a.code("an unknown user", described.Results[1].ErrorCode, 91)

	forget := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	deletion := kmsg.NewAlterUserSCRAMCredentialsRequestDeletion()
	deletion.Name, deletion.Mechanism = "walker", 1
	forget.Deletions = append(forget.Deletions, deletion)
	a.code("remove", a.roundTrip(forget).(*kmsg.AlterUserSCRAMCredentialsResponse).Results[0].ErrorCode, 0)
	a.code("remove again", a.roundTrip(forget).(*kmsg.AlterUserSCRAMCredentialsResponse).Results[0].ErrorCode, 91)
}
