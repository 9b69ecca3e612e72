// Command provider runs the payment provider without a log, so that every design can use it.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"

	"github.com/stela-db/stela/services/shop/psp"
)

func main() {
	var config psp.Config
	flag.StringVar(&config.Address, "listen", "127.0.0.1:8094", "address of the API")
	flag.StringVar(&config.State.Dir, "data", "provider-data", "directory of the ledger")
	flag.Parse()
	if err := psp.New(config).Run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
