package kafka_test

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/security/access"
)

// Kafka's codes for what is not allowed.
const (
	noTopic       = 29
	noGroup       = 30
	noCluster     = 31
	noTransaction = 53
)

var (
	describeTopic   = permission{access.Describe, access.Topic, noTopic}
	describeGroup   = permission{access.Describe, access.Group, noGroup}
	describeCluster = permission{access.Describe, access.Cluster, noCluster}
	readTopic       = permission{access.Read, access.Topic, noTopic}
	readGroup       = permission{access.Read, access.Group, noGroup}
	deleteGroup     = permission{access.Delete, access.Group, noGroup}
	alterCluster    = permission{access.Alter, access.Cluster, noCluster}
	createTopic     = permission{access.Create, access.Topic, noTopic}
	createAnyTopic  = permission{access.Create, access.Cluster, noTopic}
)

// accessRules are the rules of all API keys, as in https://kafka.apache.org/documentation/#operations_resources_and_protocols
// and in the broker's KafkaApis.
func accessRules() map[int16][]accessRule {
	return map[int16][]accessRule{
		0: {{
			request: func(a *apiTest, name string) kmsg.Request { return produceRequest(0, name, batch(a, 1000, "x")) },
			needs:   allOf(permission{access.Write, access.Topic, noTopic}),
			code:    codeOf(func(out *kmsg.ProduceResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }),
		}},
		1: {{
			request: func(a *apiTest, name string) kmsg.Request { return a.fetchRequest(name, 0) },
			needs:   allOf(readTopic),
			code:    codeOf(func(out *kmsg.FetchResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }),
		}},
		2: {{
			request: listOffsetsOf, needs: allOf(describeTopic),
			code: codeOf(func(out *kmsg.ListOffsetsResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }),
		}},
		3:  metadataRules(),
		8:  {{request: commitOf, needs: allOf(readGroup, readTopic), code: codeOf(commitCode)}},
		9:  offsetFetchRules(),
		10: findCoordinatorRules(),
		// Members that are not in the group get past the authorization, and no further.
		11: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrJoinGroupRequest()
				in.Group, in.MemberID, in.ProtocolType, in.SessionTimeoutMillis, in.RebalanceTimeoutMillis = name, "stranger", "consumer", 60_000, 60_000
				in.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
				return in
			},
			needs: allOf(readGroup), passes: []int16{25},
			code: codeOf(func(out *kmsg.JoinGroupResponse) int16 { return out.ErrorCode }),
		}},
		12: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrHeartbeatRequest()
				in.Group, in.MemberID = name, "stranger"
				return in
			},
			needs: allOf(readGroup), passes: []int16{25},
			code: codeOf(func(out *kmsg.HeartbeatResponse) int16 { return out.ErrorCode }),
		}},
		13: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrLeaveGroupRequest()
				in.Group, in.MemberID = name, "stranger"
				in.Members = []kmsg.LeaveGroupRequestMember{{MemberID: "stranger"}}
				return in
			},
			needs: allOf(readGroup), passes: []int16{0, 25},
			code: codeOf(func(out *kmsg.LeaveGroupResponse) int16 { return out.ErrorCode }),
		}},
		14: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrSyncGroupRequest()
				in.Group, in.MemberID, in.ProtocolType, in.Protocol = name, "stranger", new("consumer"), new("range")
				return in
			},
			needs: allOf(readGroup), passes: []int16{25},
			code: codeOf(func(out *kmsg.SyncGroupResponse) int16 { return out.ErrorCode }),
		}},
		15: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrDescribeGroupsRequest()
				in.Groups = []string{name}
				return in
			},
			needs: allOf(describeGroup),
			code:  codeOf(func(out *kmsg.DescribeGroupsResponse) int16 { return out.Groups[0].ErrorCode }),
		}},
		16: {{
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrListGroupsRequest() },
			needs:   anyOf(permission{access.Describe, access.Group, hidden}, describeCluster),
			code: codeOf(func(out *kmsg.ListGroupsResponse) int16 {
				return firstError(out.ErrorCode, hiddenUnless(len(out.Groups) > 0))
			}),
		}},
		17: {{
			request: func(*apiTest, string) kmsg.Request {
				in := kmsg.NewPtrSASLHandshakeRequest()
				in.Mechanism = access.Plain
				return in
			},
			open: true, code: codeOf(func(out *kmsg.SASLHandshakeResponse) int16 { return out.ErrorCode }),
		}},
		18: {{
			request: func(*apiTest, string) kmsg.Request {
				in := kmsg.NewPtrApiVersionsRequest()
				in.ClientSoftwareName, in.ClientSoftwareVersion = "test", "1.0"
				return in
			},
			open: true, code: codeOf(func(out *kmsg.ApiVersionsResponse) int16 { return out.ErrorCode }),
		}},
		19: createTopicsRules(),
		20: deleteTopicsRules(),
		21: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrDeleteRecordsRequest()
				in.TimeoutMillis = 60_000
				in.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}}}
				return in
			},
			needs: allOf(permission{access.Delete, access.Topic, noTopic}),
			code:  codeOf(func(out *kmsg.DeleteRecordsResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }),
		}},
		22: initProducerIDRules(),
		23: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrOffsetForLeaderEpochRequest()
				in.ReplicaID = -1
				in.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}}}}
				return in
			},
			needs: anyOf(describeTopic, permission{access.ClusterAction, access.Cluster, noCluster}),
			code:  codeOf(func(out *kmsg.OffsetForLeaderEpochResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }),
		}},
		29: {{
			request: func(*apiTest, string) kmsg.Request {
				in := kmsg.NewPtrDescribeACLsRequest()
				in.ResourceType, in.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
				in.Operation, in.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
				return in
			},
			needs: allOf(describeCluster),
			code:  codeOf(func(out *kmsg.DescribeACLsResponse) int16 { return out.ErrorCode }),
		}},
		30: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrCreateACLsRequest()
				acl := kmsg.NewCreateACLsRequestCreation()
				acl.ResourceType, acl.ResourceName, acl.ResourcePatternType = kmsg.ACLResourceTypeTopic, name, kmsg.ACLResourcePatternTypeLiteral
				acl.Principal, acl.Host, acl.Operation, acl.PermissionType = "User:nobody", "*", kmsg.ACLOperationRead, kmsg.ACLPermissionTypeAllow
				in.Creations = append(in.Creations, acl)
				return in
			},
			needs: allOf(alterCluster),
			code:  codeOf(func(out *kmsg.CreateACLsResponse) int16 { return out.Results[0].ErrorCode }),
		}},
		31: {{
			request: func(*apiTest, string) kmsg.Request {
				in := kmsg.NewPtrDeleteACLsRequest()
				filter := kmsg.NewDeleteACLsRequestFilter()
				filter.ResourceType, filter.ResourcePatternType, filter.Principal = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny, new("User:nobody")
				filter.Operation, filter.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
				in.Filters = append(in.Filters, filter)
				return in
			},
			needs: allOf(alterCluster),
			code:  codeOf(func(out *kmsg.DeleteACLsResponse) int16 { return out.Results[0].ErrorCode }),
		}},
		32: describeConfigsRules(),
		33: alterConfigsRules(),
		34: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrAlterReplicaLogDirsRequest()
				in.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{Dir: "/elsewhere", Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: name, Partitions: []int32{0}}}}}
				return in
			},
			needs: allOf(alterCluster), passes: []int16{57}, // there is no such directory
			code: codeOf(func(out *kmsg.AlterReplicaLogDirsResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }),
		}},
		35: {{
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrDescribeLogDirsRequest() },
			needs:   allOf(describeCluster),
			code: codeOf(func(out *kmsg.DescribeLogDirsResponse) int16 {
				const tellsWhy = 3
				if len(out.Dirs) == 0 && out.Version < tellsWhy {
					return noCluster // as clients take it
				}
				return out.ErrorCode
			}),
		}},
		36: {{
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrSASLAuthenticateRequest() },
			open:    true, passes: []int16{34}, // there was no handshake
			code: codeOf(func(out *kmsg.SASLAuthenticateResponse) int16 { return out.ErrorCode }),
		}},
		37: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrCreatePartitionsRequest()
				in.ValidateOnly, in.TimeoutMillis = true, 60_000
				in.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: 5}}
				return in
			},
			needs: allOf(permission{access.Alter, access.Topic, noTopic}),
			code:  codeOf(func(out *kmsg.CreatePartitionsResponse) int16 { return out.Topics[0].ErrorCode }),
		}},
		38: createTokenRules(),
		39: {{
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrRenewDelegationTokenRequest() },
			passes:  []int16{62}, // there is no such token
			code:    codeOf(func(out *kmsg.RenewDelegationTokenResponse) int16 { return out.ErrorCode }),
		}},
		40: {{
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrExpireDelegationTokenRequest() },
			passes:  []int16{62},
			code:    codeOf(func(out *kmsg.ExpireDelegationTokenResponse) int16 { return out.ErrorCode }),
		}},
		41: {{
			name: "of another user", prepare: createAdminToken, needs: allOf(permission{access.DescribeTokens, access.User, hidden}),
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrDescribeDelegationTokenRequest() },
			code: codeOf(func(out *kmsg.DescribeDelegationTokenResponse) int16 {
				return firstError(out.ErrorCode, hiddenUnless(len(out.TokenDetails) > 0))
			}),
		}},
		42: {{
			prepare: commitAgain,
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrDeleteGroupsRequest()
				in.Groups = []string{name}
				return in
			},
			needs: allOf(deleteGroup),
			code:  codeOf(func(out *kmsg.DeleteGroupsResponse) int16 { return out.Groups[0].ErrorCode }),
		}},
		43: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrElectLeadersRequest()
				in.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: name, Partitions: []int32{0}}}
				return in
			},
			needs: allOf(alterCluster), passes: []int16{84}, // it leads already
			code: codeOf(func(out *kmsg.ElectLeadersResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }),
		}},
		44: incrementalAlterConfigsRules(),
		45: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrAlterPartitionAssignmentsRequest()
				in.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}}}}
				return in
			},
			needs: allOf(alterCluster),
			code: codeOf(func(out *kmsg.AlterPartitionAssignmentsResponse) int16 {
				return firstError(out.ErrorCode, out.Topics[0].Partitions[0].ErrorCode)
			}),
		}},
		46: {{
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrListPartitionReassignmentsRequest() },
			needs:   allOf(describeCluster),
			code:    codeOf(func(out *kmsg.ListPartitionReassignmentsResponse) int16 { return out.ErrorCode }),
		}},
		47: {{
			prepare: commitAgain,
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrOffsetDeleteRequest()
				in.Group = name
				in.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 1}}}}
				return in
			},
			needs: allOf(deleteGroup, readTopic),
			code: codeOf(func(out *kmsg.OffsetDeleteResponse) int16 {
				if out.ErrorCode != 0 {
					return out.ErrorCode
				}
				return out.Topics[0].Partitions[0].ErrorCode
			}),
		}},
		48: {{
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrDescribeClientQuotasRequest() },
			needs:   allOf(permission{access.DescribeConfigs, access.Cluster, noCluster}),
			code:    codeOf(func(out *kmsg.DescribeClientQuotasResponse) int16 { return out.ErrorCode }),
		}},
		49: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrAlterClientQuotasRequest()
				in.ValidateOnly = true
				in.Entries = []kmsg.AlterClientQuotasRequestEntry{{
					Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new(name)}},
					Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1e6}},
				}}
				return in
			},
			needs: allOf(permission{access.AlterConfigs, access.Cluster, noCluster}),
			code:  codeOf(func(out *kmsg.AlterClientQuotasResponse) int16 { return out.Entries[0].ErrorCode }),
		}},
		50: {{
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrDescribeUserSCRAMCredentialsRequest() },
			needs:   allOf(describeCluster),
			code:    codeOf(func(out *kmsg.DescribeUserSCRAMCredentialsResponse) int16 { return out.ErrorCode }),
		}},
		51: {{
			request: func(*apiTest, string) kmsg.Request {
				in := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
				in.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "nobody", Mechanism: 1}}
				return in
			},
			needs: allOf(alterCluster), passes: []int16{91}, // there is no such user
			code: codeOf(func(out *kmsg.AlterUserSCRAMCredentialsResponse) int16 { return out.Results[0].ErrorCode }),
		}},
		55: {{
			request: func(*apiTest, string) kmsg.Request {
				in := kmsg.NewPtrDescribeQuorumRequest()
				in.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
				return in
			},
			needs: allOf(describeCluster),
			code:  codeOf(func(out *kmsg.DescribeQuorumResponse) int16 { return out.ErrorCode }),
		}},
		57: {{
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrUpdateFeaturesRequest() },
			needs:   allOf(alterCluster),
			code:    codeOf(func(out *kmsg.UpdateFeaturesResponse) int16 { return out.ErrorCode }),
		}},
		60: {{
			request: describeClusterRequest,
			code:    codeOf(func(out *kmsg.DescribeClusterResponse) int16 { return out.ErrorCode }),
		}, {
			name: "operations", request: describeClusterRequest,
			needs: allOf(permission{access.Describe, access.Cluster, hidden}),
			code: codeOf(func(out *kmsg.DescribeClusterResponse) int16 {
				return hiddenUnless(out.ClusterAuthorizedOperations != 0)
			}),
		}},
		// As above, members that are not in the group get no further.
		68: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrConsumerGroupHeartbeatRequest()
				in.Group, in.MemberID, in.MemberEpoch, in.SubscribedTopicNames = name, "stranger", 1, []string{name}
				return in
			},
			needs: allOf(readGroup, describeTopic), passes: []int16{69},
			code: codeOf(func(out *kmsg.ConsumerGroupHeartbeatResponse) int16 { return out.ErrorCode }),
		}},
		69: {{
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrConsumerGroupDescribeRequest()
				in.Groups = []string{name}
				return in
			},
			needs: allOf(describeGroup), passes: []int16{69},
			code: codeOf(func(out *kmsg.ConsumerGroupDescribeResponse) int16 { return out.Groups[0].ErrorCode }),
		}},
		74: {{
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrListConfigResourcesRequest() },
			needs:   allOf(permission{access.DescribeConfigs, access.Cluster, noCluster}),
			code:    codeOf(func(out *kmsg.ListConfigResourcesResponse) int16 { return out.ErrorCode }),
		}},
		75: describeTopicPartitionsRules(),
	}
}

func describeTopicPartitionsRules() []accessRule {
	of := func(topics ...string) func(*apiTest, string) kmsg.Request {
		return func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrDescribeTopicPartitionsRequest()
			in.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: name}
			for range topics {
				in.Topics = append(in.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
			}
			return in
		}
	}
	return []accessRule{
		{
			name: "by name", request: of("it"), needs: allOf(describeTopic),
			code: codeOf(func(out *kmsg.DescribeTopicPartitionsResponse) int16 { return out.Topics[0].ErrorCode }),
		},
		{
			name: "all topics", request: of(), needs: allOf(permission{access.Describe, access.Topic, hidden}),
			code: codeOf(func(out *kmsg.DescribeTopicPartitionsResponse) int16 { return hiddenUnless(len(out.Topics) > 0) }),
		},
	}
}

func createTokenRules() []accessRule {
	of := func(owner *string) func(*apiTest, string) kmsg.Request {
		return func(*apiTest, string) kmsg.Request {
			in := kmsg.NewPtrCreateDelegationTokenRequest()
			if in.OwnerPrincipalName = owner; owner != nil {
				in.OwnerPrincipalType = new("User")
			}
			return in
		}
	}
	code := codeOf(func(out *kmsg.CreateDelegationTokenResponse) int16 { return out.ErrorCode })
	return []accessRule{
		{name: "of its own", request: of(nil), code: code},
		{name: "of another user", from: 3, request: of(new("admin")), needs: allOf(permission{access.CreateTokens, access.User, 65}), code: code},
	}
}

func createAdminToken(a *apiTest, _ string) {
	in := kmsg.NewPtrCreateDelegationTokenRequest()
	in.SetVersion(3)
	a.code("create a token", roundTrip(a, a.conn, in).(*kmsg.CreateDelegationTokenResponse).ErrorCode, 0)
}

func describeClusterRequest(*apiTest, string) kmsg.Request {
	in := kmsg.NewPtrDescribeClusterRequest()
	in.IncludeClusterAuthorizedOperations = true
	return in
}

func listOffsetsOf(_ *apiTest, name string) kmsg.Request {
	in := kmsg.NewPtrListOffsetsRequest()
	in.ReplicaID = -1
	in.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}}}}
	return in
}

func commitOf(a *apiTest, name string) kmsg.Request {
	in := a.commitRequest(name, name, 5)
	in.Topics = in.Topics[:1]
	return in
}

func commitCode(out *kmsg.OffsetCommitResponse) int16 { return out.Topics[0].Partitions[0].ErrorCode }

// commitAgain restores the group that a request has deleted.
func commitAgain(a *apiTest, name string) {
	a.code("commit", commitCode(roundTrip(a, a.conn, commitOf(a, name)).(*kmsg.OffsetCommitResponse)), 0)
}

// withoutTopic deletes the topic that a request has created.
func withoutTopic(a *apiTest, name string) {
	in := kmsg.NewPtrDeleteTopicsRequest()
	in.SetVersion(5)
	in.TopicNames, in.TimeoutMillis = []string{name}, 60_000
	code := roundTrip(a, a.conn, in).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode
	a.check("delete the topic", code == 0 || code == 3, code)
}

// withTopic restores the topic that a request has deleted.
func withTopic(a *apiTest, name string) {
	withoutTopic(a, name)
	a.topic(name)
}

func metadataRules() []accessRule {
	of := func(creates bool) func(a *apiTest, name string) kmsg.Request {
		return func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrMetadataRequest()
			in.Topics, in.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: new(name)}}, creates
			return in
		}
	}
	code := codeOf(func(out *kmsg.MetadataResponse) int16 { return out.Topics[0].ErrorCode })
	const firstToForbidCreation = 4
	return []accessRule{
		{name: "by name", request: of(true), needs: allOf(describeTopic), code: code},
		{
			name: "by id", from: 12, needs: allOf(describeTopic), code: code,
			request: func(a *apiTest, _ string) kmsg.Request {
				in := kmsg.NewPtrMetadataRequest()
				in.Topics = []kmsg.MetadataRequestTopic{{TopicID: a.topicID}}
				return in
			},
		},
		{name: "not created", from: firstToForbidCreation, prepare: withoutTopic, request: of(false), needs: allOf(describeTopic), code: code, passes: []int16{3}},
		{
			name: "created", prepare: withoutTopic, request: of(true), code: code,
			needs: [][]permission{{describeTopic, createTopic}, {describeTopic, createAnyTopic}},
		},
		{
			name: "all topics", needs: allOf(permission{access.Describe, access.Topic, hidden}),
			request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrMetadataRequest() },
			code:    codeOf(func(out *kmsg.MetadataResponse) int16 { return hiddenUnless(len(out.Topics) > 0) }),
		},
		{
			name: "cluster operations", from: 8, to: 10, needs: allOf(permission{access.Describe, access.Cluster, hidden}),
			request: func(*apiTest, string) kmsg.Request {
				in := kmsg.NewPtrMetadataRequest()
				in.Topics, in.IncludeClusterAuthorizedOperations = []kmsg.MetadataRequestTopic{}, true
				return in
			},
			code: codeOf(func(out *kmsg.MetadataResponse) int16 { return hiddenUnless(out.AuthorizedOperations != 0) }),
		},
	}
}

// offsetFetchCode returns the error of the group, or that of the first partition.
func offsetFetchCode(out *kmsg.OffsetFetchResponse) int16 {
	const answersGroups = 8
	switch {
	case out.Version < answersGroups && out.ErrorCode != 0:
		return out.ErrorCode
	case out.Version < answersGroups:
		return hiddenOr(out.Topics, func(t *kmsg.OffsetFetchResponseTopic) int16 { return t.Partitions[0].ErrorCode })
	case out.Groups[0].ErrorCode != 0:
		return out.Groups[0].ErrorCode
	default:
		return hiddenOr(out.Groups[0].Topics, func(t *kmsg.OffsetFetchResponseGroupTopic) int16 { return t.Partitions[0].ErrorCode })
	}
}

// hiddenOr returns the code of the first element, if there is one.
func hiddenOr[T any](all []T, code func(*T) int16) int16 {
	if len(all) == 0 {
		return hidden
	}
	return code(&all[0])
}

func offsetFetchRules() []accessRule {
	of := func(topics func(name string) []kmsg.OffsetFetchRequestTopic, groupTopics ...func(name string) []kmsg.OffsetFetchRequestGroupTopic) func(*apiTest, string) kmsg.Request {
		return func(a *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrOffsetFetchRequest()
			in.Group, in.Topics = name, topics(name)
			for _, of := range groupTopics {
				g := kmsg.NewOffsetFetchRequestGroup()
				g.Group, g.Topics = name, of(name)
				for i := range g.Topics {
					g.Topics[i].TopicID = a.topicID
				}
				in.Groups = append(in.Groups, g)
			}
			return in
		}
	}
	one := func(name string) []kmsg.OffsetFetchRequestTopic {
		return []kmsg.OffsetFetchRequestTopic{{Topic: name, Partitions: []int32{1}}}
	}
	all := func(string) []kmsg.OffsetFetchRequestTopic { return nil }
	oneOfGroup := func(name string) []kmsg.OffsetFetchRequestGroupTopic {
		return []kmsg.OffsetFetchRequestGroupTopic{{Topic: name, Partitions: []int32{1}}}
	}
	allOfGroup := func(string) []kmsg.OffsetFetchRequestGroupTopic { return nil }
	seesTopic := permission{access.Describe, access.Topic, hidden}
	return []accessRule{
		{name: "by name", request: of(one, oneOfGroup), needs: allOf(describeGroup, describeTopic), code: codeOf(offsetFetchCode)},
		{name: "all topics", from: 2, request: of(all, allOfGroup), needs: allOf(describeGroup, seesTopic), code: codeOf(offsetFetchCode)},
		{name: "group named twice", from: 8, request: of(all, allOfGroup, oneOfGroup), needs: allOf(describeGroup, seesTopic), code: codeOf(offsetFetchCode)},
	}
}

func findCoordinatorRules() []accessRule {
	of := func(kind int8) func(*apiTest, string) kmsg.Request {
		return func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrFindCoordinatorRequest()
			in.CoordinatorType, in.CoordinatorKey, in.CoordinatorKeys = kind, name, []string{name}
			return in
		}
	}
	code := codeOf(func(out *kmsg.FindCoordinatorResponse) int16 {
		const asksForMany = 4
		if out.Version >= asksForMany {
			return out.Coordinators[0].ErrorCode
		}
		return out.ErrorCode
	})
	return []accessRule{
		{name: "of a group", request: of(0), needs: allOf(describeGroup), code: code},
		{name: "of transactions", from: 1, request: of(1), needs: allOf(permission{access.Describe, access.TransactionalID, noTransaction}), code: code},
		{name: "of a share group", from: 6, request: of(2), needs: allOf(permission{access.ClusterAction, access.Cluster, noCluster}), code: code, passes: []int16{35}},
	}
}

func createTopicsRules() []accessRule {
	request := func(_ *apiTest, name string) kmsg.Request {
		in := kmsg.NewPtrCreateTopicsRequest()
		in.TimeoutMillis = 60_000
		in.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}}
		return in
	}
	seesConfigs := permission{access.DescribeConfigs, access.Topic, noTopic}
	return []accessRule{
		{
			prepare: withoutTopic, request: request, needs: anyOf(createTopic, createAnyTopic),
			code: codeOf(func(out *kmsg.CreateTopicsResponse) int16 { return out.Topics[0].ErrorCode }),
		},
		{
			name: "configs", from: 5, prepare: withoutTopic, request: request,
			needs: [][]permission{{createTopic, seesConfigs}, {createAnyTopic, seesConfigs}},
			code: codeOf(func(out *kmsg.CreateTopicsResponse) int16 {
				t := &out.Topics[0]
				if t.ErrorCode == 0 && (t.ConfigErrorCode == 0) != (len(t.Configs) > 0 && t.NumPartitions == 1) {
					return hidden
				}
				return firstError(t.ErrorCode, t.ConfigErrorCode)
			}),
		},
	}
}

func deleteTopicsRules() []accessRule {
	deleteTopic := permission{access.Delete, access.Topic, noTopic}
	code := codeOf(func(out *kmsg.DeleteTopicsResponse) int16 { return out.Topics[0].ErrorCode })
	byName := func(_ *apiTest, name string) kmsg.Request {
		in := kmsg.NewPtrDeleteTopicsRequest()
		in.TimeoutMillis, in.TopicNames = 60_000, []string{name}
		in.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new(name)}}
		return in
	}
	return []accessRule{
		{name: "by name", prepare: withTopic, request: byName, needs: allOf(deleteTopic), code: code},
		{name: "missing", prepare: withoutTopic, request: byName, needs: allOf(describeTopic), code: code, passes: []int16{3}},
		{
			name: "by id", from: 6, prepare: withTopic, needs: allOf(deleteTopic), code: code,
			request: func(a *apiTest, _ string) kmsg.Request {
				in := kmsg.NewPtrDeleteTopicsRequest()
				in.TimeoutMillis = 60_000
				in.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: a.topicID}}
				return in
			},
		},
	}
}

func initProducerIDRules() []accessRule {
	code := codeOf(func(out *kmsg.InitProducerIDResponse) int16 { return out.ErrorCode })
	return []accessRule{
		{
			name: "idempotent", code: code, request: func(*apiTest, string) kmsg.Request { return kmsg.NewPtrInitProducerIDRequest() },
			needs: anyOf(permission{access.IdempotentWrite, access.Cluster, noCluster}, permission{access.Write, access.Topic, noCluster}),
		},
		{
			name: "transactional", code: code,
			request: func(_ *apiTest, name string) kmsg.Request {
				in := kmsg.NewPtrInitProducerIDRequest()
				in.TransactionalID, in.TransactionTimeoutMillis = new(name), 60_000
				return in
			},
			needs: allOf(permission{access.Write, access.TransactionalID, noTransaction}),
		},
	}
}

// configsRules are the rules of the requests about configs, which depend on what has them.
func configsRules(o access.Operation, request func(kind kmsg.ConfigResourceType, name string) kmsg.Request, code func(kmsg.Response) int16) []accessRule {
	of := func(kind kmsg.ConfigResourceType, name string) func(*apiTest, string) kmsg.Request {
		return func(_ *apiTest, topic string) kmsg.Request {
			if name != "" {
				topic = name
			}
			return request(kind, topic)
		}
	}
	const group = kmsg.ConfigResourceType(32)
	return []accessRule{
		{name: "of a topic", request: of(kmsg.ConfigResourceTypeTopic, ""), needs: allOf(permission{o, access.Topic, noTopic}), code: code},
		{name: "of a broker", request: of(kmsg.ConfigResourceTypeBroker, "1"), needs: allOf(permission{o, access.Cluster, noCluster}), code: code},
		{name: "of a group", request: of(group, ""), needs: allOf(permission{o, access.Group, noGroup}), code: code},
		{name: "of something else", request: of(77, ""), code: code, passes: []int16{42}},
	}
}

func describeConfigsRules() []accessRule {
	return configsRules(access.DescribeConfigs, func(kind kmsg.ConfigResourceType, name string) kmsg.Request {
		in := kmsg.NewPtrDescribeConfigsRequest()
		in.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}}
		return in
	}, codeOf(func(out *kmsg.DescribeConfigsResponse) int16 {
		if r := &out.Resources[0]; (r.ErrorCode == 0) != (len(r.Configs) > 0) {
			return hidden
		}
		return out.Resources[0].ErrorCode
	}))
}

func alterConfigsRules() []accessRule {
	return configsRules(access.AlterConfigs, func(kind kmsg.ConfigResourceType, name string) kmsg.Request {
		in := kmsg.NewPtrAlterConfigsRequest()
		in.ValidateOnly = true
		in.Resources = []kmsg.AlterConfigsRequestResource{{ResourceType: kind, ResourceName: name}}
		return in
	}, codeOf(func(out *kmsg.AlterConfigsResponse) int16 { return out.Resources[0].ErrorCode }))
}

func incrementalAlterConfigsRules() []accessRule {
	return configsRules(access.AlterConfigs, func(kind kmsg.ConfigResourceType, name string) kmsg.Request {
		in := kmsg.NewPtrIncrementalAlterConfigsRequest()
		in.ValidateOnly = true
		in.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kind, ResourceName: name}}
		return in
	}, codeOf(func(out *kmsg.IncrementalAlterConfigsResponse) int16 { return out.Resources[0].ErrorCode }))
}
