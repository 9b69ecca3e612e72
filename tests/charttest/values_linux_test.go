package charttest

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

const renderValues = `helm template other "$STELA_CHART" --set security.caSecret=ca `

// usualValues has a word that starts with my- in each value that the chart passes on.
const usualValues = `
image: {registry: my-registry, repository: my-image, tag: my-tag, pullPolicy: Always}
imagePullSecrets: [my-login]
nameOverride: my-name
rack: {enabled: true, topologyKey: my-zone}
extraEnv: [{name: GOGC, value: 200}, {name: A, valueFrom: {secretKeyRef: {name: my-secret, key: a}}}]
extraEnvFrom: [{configMapRef: {name: my-variables}}]
extraVolumes: [{name: v, configMap: {name: my-files}}]
extraVolumeMounts: [{name: v, mountPath: /my-path}]
initContainers: [{name: my-start, image: i, securityContext: &safe {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]
extraContainers: [{name: my-sidecar, image: i, securityContext: *safe}]
commonLabels: {team: my-team}
podLabels: {my-label: true}
podAnnotations: {my-port: 9644}
serviceAnnotations: {a: my-note}
priorityClassName: my-priority
affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: my-row, labelSelector: {}}]}}
config:
  log.message.timestamp.after.max.ms: 9223372036854775807
  log.cleanup.policy: [compact, delete]
  log.retention.bytes: 1000000000000000000
  log.retention.ms:
`

func TestChartValues(t *testing.T) {
	if !isolate(t) {
		return
	}
	t.Run("usual", func(t *testing.T) {
		out := run(t, renderValues+valuesFile(t, usualValues)+"--set config.num.partitions=6")
		contains(t, out, regexp.MustCompile(`my-\w+`).FindAllString(usualValues, -1)...)
		contains(t, out, "ms=9223372036854775807", "policy=compact,delete", "num.partitions=6", `"value":"200"`, `"my-port":"9644"`, "Policy: Always")
		contains(t, out, `bytes=1000000000000000000"`)
		check(t, equal("has a config without a value", strings.Contains(out, "log.retention.ms"), false))
	})
	t.Run("three machines", func(t *testing.T) {
		// The API server rejects minDomains with ScheduleAnyway.
		for action, want := range map[string]int{"DoNotSchedule": 1, "ScheduleAnyway": 0} {
			check(t, equal(action, strings.Count(run(t, renderValues+"--set image=i,spread.machines="+action), "minDomains: 3"), want))
		}
	})
	t.Run("empty", testEmptyValues)
	t.Run("subchart", testSubchart)
	t.Run("rejected", func(t *testing.T) {
		for values, want := range map[string]string{
			"config: {a: 9007199254740993}":                     "put it in quotes",
			"config: {a.b: 1, a: {b: 2}}":                       "set twice",
			"enabled: false":                                    "condition: stela.enabled",
			"podLabels: {app.kubernetes.io/name: a}":            "selects its pods",
			"rack: {topologyKey: row}":                          "set rack.enabled",
			"{rack: {enabled: true}, config: {broker.rack: a}}": "its own broker.rack",
		} {
			rejects(t, renderValues+valuesFile(t, values)+"--set image=i", want)
		}
	})
}

// A key without a value renders as its default in values.yaml does.
func testEmptyValues(t *testing.T) {
	const render = renderValues + "--set image=i "
	empty := run(t, `grep -oE '^\w+:' "$STELA_CHART/values.yaml" | grep -vE '^(replicas|security|resources|podSecurityContext):'`)
	want := run(t, render)
	for _, values := range []string{empty, "storage: {size: }\nspread: {zones: }\nexternal: {annotations: }"} {
		check(t, equal("manifests", run(t, render+valuesFile(t, values)), want))
	}
	rejects(t, template+valuesFile(t, "security:"), "another CA") // So TLS is still on.
}

func testSubchart(t *testing.T) {
	run(t, `mkdir -p app/charts; cp -r "$STELA_CHART" app/charts
		echo '{apiVersion: v2, name: app, version: 1.0.0, dependencies: [{name: stela, version: "*", condition: stela.enabled},
			{name: stela, version: "*", alias: audit, condition: audit.enabled}]}' >app/Chart.yaml
		echo '{global: {a: b}, stela: {enabled: true, image: i, security: {caSecret: ca}, config: null, backup: null},
			audit: {enabled: true, image: i, security: {enabled: false}, fullnameOverride: audit}}' >app/values.yaml`)
	contains(t, run(t, "helm template app app"), "serviceName: app-stela-pods", "serviceName: audit-pods", `matchLabels: {app.kubernetes.io/name: "audit"`, "--insecure")
	check(t, equal("manifests", strings.Contains(run(t, "helm template app app --set stela.enabled=false,audit.enabled=false"), "kind:"), false))
	// An upgrade cannot change a selector, so spelling out the present name must change nothing.
	const named = "helm template app app --set stela.enabled=false,audit.fullnameOverride="
	check(t, equal("manifests", run(t, named+"app-stela"), run(t, named)))
}

// valuesFile writes values, and returns Helm's flag for them.
func valuesFile(t *testing.T, values string) string {
	t.Helper()
	check(t, os.WriteFile("given.yaml", []byte(values), 0o600))
	return "-f given.yaml "
}

func contains(t *testing.T, manifests string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(manifests, text) {
			t.Errorf("the manifests lack %s", text)
		}
	}
}
