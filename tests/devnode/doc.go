// Package devnode tests 'stela serve --dev', the fixtures of docs/testing.md, and the containers.
package devnode
