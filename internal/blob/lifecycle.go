package blob

import (
	"encoding/xml"
	"slices"
	"strconv"
	"strings"
)

// An element is any part of an XML document.
type element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []element `xml:",any"`
}

func (e element) all(name string) []element {
	return slices.DeleteFunc(slices.Clone(e.Children), func(child element) bool { return child.XMLName.Local != name })
}

// text returns the text of the first child with a name, or "".
func (e element) text(name string) string {
	if found := e.all(name); len(found) > 0 {
		return strings.TrimSpace(found[0].Text)
	}
	return ""
}

// eachLeaf visits the elements without children, with paths such as "Filter/And/Prefix".
func (e element) eachLeaf(parents string, visit func(path, text string)) {
	for _, child := range e.Children {
		if path := parents + child.XMLName.Local; len(child.Children) > 0 {
			child.eachLeaf(path+"/", visit)
		} else {
			visit(path, strings.TrimSpace(child.Text))
		}
	}
}

// An effect is what a lifecycle rule does to a location.
type effect struct {
	deletes, archives               bool   // some current objects
	expiresVersions, expiresMarkers bool   // of all objects
	versionDays, markerDays         int    // after which they expire
	unknown                         string // a part of the rule that Stela does not know
}

// A scope says which objects a lifecycle rule selects.
type scope struct {
	prefixes []string // Without any, the rule selects all keys.
	narrowed bool     // A further condition leaves some objects out.
	idle     bool     // The rule is disabled, or needs a tag or a time that Put never sets.
}

func effectOf(rule element, prefix string) effect {
	read := readAmazonRule
	if len(rule.all("Action")) > 0 {
		read = readGoogleRule
	}
	e, s := read(rule)
	covers := len(s.prefixes) == 0 || slices.ContainsFunc(s.prefixes, func(p string) bool { return strings.HasPrefix(prefix, p) })
	if s.idle || !covers && !slices.ContainsFunc(s.prefixes, func(p string) bool { return strings.HasPrefix(p, prefix) }) {
		return effect{}
	}
	if !covers || s.narrowed {
		e.expiresVersions, e.expiresMarkers = false, false
	}
	return e
}

// days returns 0 for a text that is no number.
func days(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

// The storage classes of S3. An object in an archive must be restored before it can be read.
var (
	archiveClasses  = []string{"GLACIER", "DEEP_ARCHIVE"}
	readableClasses = []string{"STANDARD", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR", "REDUCED_REDUNDANCY"}
)

// readAmazonRule reads S3's format, with the additions of MinIO.
func readAmazonRule(rule element) (e effect, s scope) {
	keepsNewest := false
	rule.eachLeaf("", func(path, text string) {
		if part, _, _ := strings.Cut(path, "/"); text == "" && slices.Contains([]string{"Filter", "Expiration", "Transition"}, part) { // Some stores send unused parts.
			return
		}
		switch path = strings.Replace(path, "Filter/And/", "Filter/", 1); path {
		case "Status":
			s.idle = s.idle || text == "Disabled"
		case "Prefix", "Filter/Prefix":
			s.prefixes = append(s.prefixes, text)
		case "Filter/Tag/Key", "Filter/Tag/Value":
			s.idle = true
		case "Filter/ObjectSizeGreaterThan", "Filter/ObjectSizeLessThan":
			s.narrowed = s.narrowed || text != "0"
		case "Expiration/Days", "Expiration/Date", "AllVersionsExpiration/Days":
			e.deletes = e.deletes || text != "0"
		case "Expiration/ExpiredObjectDeleteMarker", "DelMarkerExpiration/Days":
			e.expiresMarkers, e.markerDays = e.expiresMarkers || text != "false", max(e.markerDays, days(text))
		case "NoncurrentVersionExpiration/NoncurrentDays":
			e.expiresVersions, e.versionDays = true, days(text)
		case "NoncurrentVersionExpiration/NewerNoncurrentVersions":
			keepsNewest = text != "0"
		case "Transition/StorageClass":
			if e.archives = e.archives || slices.Contains(archiveClasses, text); !slices.Contains(readableClasses, text) {
				e.unknown = text
			}
		case "ID", "Transition/Days", "Transition/Date", "AbortIncompleteMultipartUpload/DaysAfterInitiation":
		default:
			if !strings.HasPrefix(path, "NoncurrentVersionTransition/") {
				e.unknown = path
			}
		}
	})
	e.expiresVersions = e.expiresVersions && !keepsNewest
	return e, s
}

// readGoogleRule reads the format of Google Cloud Storage. That store has no delete markers, and all its
// storage classes can be read at once.
func readGoogleRule(rule element) (e effect, s scope) {
	deletes, onlyNoncurrent := false, false
	rule.eachLeaf("", func(path, text string) {
		switch name, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(path, "Action/"), "Condition/"), "/"); name {
		case "Delete":
			deletes = true
		case "IsLive":
			onlyNoncurrent = onlyNoncurrent || strings.EqualFold(text, "false")
		case "DaysSinceNoncurrentTime":
			onlyNoncurrent, e.versionDays = true, max(e.versionDays, days(text))
		case "Age": // A new object may be deleted at once, and its version then stays for that long.
			e.versionDays = max(e.versionDays, days(text))
		case "NumberOfNewerVersions", "NoncurrentTimeBefore": // A deleted object never gets a newer version.
			onlyNoncurrent, s.narrowed = onlyNoncurrent || text != "0", true
		case "MatchesPrefix":
			s.prefixes = append(s.prefixes, text)
		case "CreatedBefore", "MatchesSuffix", "MatchesStorageClass":
			s.narrowed = true
		case "DaysSinceCustomTime", "CustomTimeBefore":
			s.idle = true
		case "SetStorageClass", "AbortIncompleteMultipartUpload":
		default:
			e.unknown = path
		}
	})
	e.deletes, e.expiresVersions, e.expiresMarkers = deletes && !onlyNoncurrent, deletes, deletes
	return e, s
}
