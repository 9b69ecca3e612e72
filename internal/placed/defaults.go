package placed

import "encoding/json"

// DefaultsConfig holds the Defaults of a topic. A cluster that cannot store them does not describe the config.
const DefaultsConfig = "copy.defaults"

// Defaults are the configs that a topic inherits from elsewhere than its brokers, by name. They apply unless the
// topic sets the config itself, and tools that delete a topic's undeclared configs leave them alone.
type Defaults map[string]string

// ParseDefaults reads the value of DefaultsConfig. The result is never nil.
func ParseDefaults(text string) Defaults {
	var d Defaults
	if json.Unmarshal([]byte(text), &d) != nil || d == nil {
		return Defaults{}
	}
	return d
}

// String returns the value of DefaultsConfig.
func (d Defaults) String() string {
	text, _ := json.Marshal(d) // Strings cannot fail.
	return string(text)
}
