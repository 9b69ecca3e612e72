package blob

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
)

// A credentialProcess runs a profile's credential_process in place of the SDK, which would let the program
// write to the node's log, and would wait for all of its children without a limit.
type credentialProcess struct{ command string }

// A processError has the cause and the next step, and none of the program's output.
type processError string

func (e processError) Error() string { return string(e) }

// replace returns the provider to use for one that the SDK has chosen.
func (p *credentialProcess) replace(provider aws.CredentialsProvider) aws.CredentialsProvider {
	if aws.IsCredentialsProvider(provider, (*processcreds.Provider)(nil)) {
		return p
	}
	return provider
}

// findCommand must be called before a provider is used.
func (p *credentialProcess) findCommand(loaded aws.Config) {
	for _, source := range loaded.ConfigSources {
		if read, ok := source.(config.SharedConfig); ok {
			for profile := &read; profile != nil; profile = profile.Source {
				p.command = profile.CredentialProcess
			}
		}
	}
}

// Retrieve implements aws.CredentialsProvider.
func (p *credentialProcess) Retrieve(ctx context.Context) (none aws.Credentials, _ error) {
	ctx, cancel := context.WithTimeout(ctx, processcreds.DefaultTimeout)
	defer cancel()
	output, err := p.newCommand(ctx).Output()
	var keys processcreds.CredentialProcessResponse
	switch {
	case err != nil && ctx.Err() != nil:
		return none, processError("credential_process has not finished in time; run it by hand to see what it waits for")
	case err != nil && !errors.Is(err, exec.ErrWaitDelay): // A program may leave an agent behind that shares its output.
		return none, processError(fmt.Sprintf("credential_process failed (%v); run it by hand to see its messages", err))
	case json.Unmarshal(output, &keys) != nil || keys.Version != 1 || keys.AccessKeyID == "" || keys.SecretAccessKey == "":
		return none, processError("the output of credential_process is invalid; make it print only JSON with Version 1, AccessKeyId and SecretAccessKey")
	}
	return aws.Credentials{
		AccessKeyID: keys.AccessKeyID, SecretAccessKey: keys.SecretAccessKey, SessionToken: keys.SessionToken,
		CanExpire: keys.Expiration != nil, Expires: aws.ToTime(keys.Expiration),
	}, nil
}

// newCommand gives only a terminal the program's messages, since the program may ask a person for a code there.
func (p *credentialProcess) newCommand(ctx context.Context) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", p.command)
	cmd.Stdin, cmd.WaitDelay = os.Stdin, time.Second
	if info, err := os.Stderr.Stat(); err == nil && info.Mode()&fs.ModeCharDevice != 0 {
		cmd.Stderr = os.Stderr
	}
	if terminal, err := os.Open("/dev/tty"); err == nil {
		terminal.Close()
		return cmd // In a process group of its own, the program could not read from the terminal.
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}
