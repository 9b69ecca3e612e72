package framework

// WithSibling makes the check of a release take the writer of a topic for an entity of the same program.
func WithSibling(config Config, d Definition, topic string) Config {
	config.deployment = newDeployment(config, []Definition{d, {Name: "sibling", Topic: topic}}, false)
	return config
}
