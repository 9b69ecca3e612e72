package scripts

import (
	"maps"
	"strings"
	"testing"
)

func TestRepeatedListsAreJoined(t *testing.T) {
	c, err := configsScript.parse(strings.Fields("--bootstrap-server a:1 --bootstrap-server b:2 --add-config x=1,y=[2,3] --add-config z=4"))
	if err != nil {
		t.Fatal(err)
	}
	set, err := c.configsToSet()
	if want := map[string]string{"x": "1", "y": "2,3", "z": "4"}; err != nil || !maps.Equal(set, want) || c.text("bootstrap-server") != "a:1,b:2" {
		t.Errorf("configs %v of %v, %v", set, c.given, err)
	}
	if c, err = configsScript.parse(strings.Fields("--add-config x=1 --add-config x=2")); err != nil {
		t.Fatal(err)
	}
	if set, err := c.configsToSet(); err == nil {
		t.Errorf("two values of one config become %v", set)
	}
}

// Whatever option is added, a second value is either kept or rejected.
func TestNoOptionDropsAValue(t *testing.T) {
	for _, s := range scripts() {
		for _, o := range s.all() {
			if o.value == "" || o.refusal != "" || o.alias != "" {
				continue
			}
			c, err := s.parse([]string{"--" + o.name, "a=1", "--" + o.name, "b=2"})
			if err != nil {
				continue
			}
			keepsAll := o.repeatable || strings.HasPrefix(o.value, "NAME=VALUE")
			if got := strings.Join(c.texts(o.name), ","); got != "a=1,b=2" || !keepsAll && c.text(o.name) != got {
				t.Errorf("%s --%s has %v", s.name, o.name, c.given)
			}
		}
	}
}
