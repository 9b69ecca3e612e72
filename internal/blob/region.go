package blob

import (
	"net/http"
	"regexp"
	"strings"
)

// awsRegion matches the names of AWS's regions. Any other name, such as "auto", stays with the host of defaultRegion,
// whose response names the bucket's true region.
var awsRegion = regexp.MustCompile(`^[a-z]+(-[a-z]+)+-\d+$`)

// An awsPartition is a group of regions with a domain of its own.
type awsPartition struct {
	prefix, domain string
	hasDualStack   bool
}

// awsPartitions ends with the one that has all other regions.
var awsPartitions = []awsPartition{
	{"cn-", "amazonaws.com.cn", true},
	{"eusc-", "amazonaws.eu", true},
	{"us-iso-", "c2s.ic.gov", false},
	{"us-isob-", "sc2s.sgov.gov", false},
	{"us-isof-", "csp.hci.ic.gov", false},
	{"eu-isoe-", "cloud.adc-e.uk", false},
	{"", "amazonaws.com", true},
}

// toRegion corrects the host of a request. The library has a fixed list of AWS's regions, and addresses defaultRegion
// for any other, even if the endpoint names the right host.
func (a *attempt) toRegion(request *http.Request) *http.Request {
	service, isDefault := strings.CutSuffix(request.URL.Host, "."+defaultRegion+".amazonaws.com")
	isS3 := strings.HasSuffix(strings.TrimSuffix("."+service, ".dualstack"), ".s3")
	if !isDefault || !isS3 || a.region == defaultRegion || !awsRegion.MatchString(a.region) {
		return request
	}
	target := *request.URL
	for _, p := range awsPartitions {
		if strings.HasPrefix(a.region, p.prefix) {
			if !p.hasDualStack {
				service = strings.TrimSuffix(service, ".dualstack")
			}
			target.Host = service + "." + a.region + "." + p.domain
			break
		}
	}
	return a.sign(unsignedFor(&target, request), a.region)
}
