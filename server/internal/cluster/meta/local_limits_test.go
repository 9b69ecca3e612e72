package meta

import "testing"

func TestBrokerDefaultsStayAboveLocalLimits(t *testing.T) {
	m := machineWithTier(t)
	mustCreate(t, m, topicWith("t", KeyRemoteStorage, "true", KeyLocalMs, "1000"))
	for _, node := range []string{"", "2"} {
		for value, want := range map[string]string{"365": "is less than", "1000": ""} {
			checkRejection(t, node, alter(t, m, Resource{ResourceBroker, node}, ConfigChange{"log.retention.ms", ConfigSet, &value}), want)
		}
	}
}

func TestLimitsOfAnOlderReleaseBlockNoOtherChange(t *testing.T) {
	m := machineWithTier(t)
	mustCreate(t, m, topicWith("t"))
	configs := map[string]string{KeyRemoteStorage: "true", KeyLocalMs: "9", KeyRetentionMs: "5"}
	if err := m.Replay(appendConfigs(append([]byte{recordConfigs}, m.View().TopicByName("t").ID[:]...), configs), nil); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{KeyLocalBytes: "", KeyRetentionMs: "is less than"} {
		checkRejection(t, name, alter(t, m, Resource{ResourceTopic, "t"}, ConfigChange{name, ConfigSet, new("4")}), want)
	}
}
