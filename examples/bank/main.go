// Command bank is one program with accounts, transfers between them, and two read models.
package main

import (
	"os"

	"github.com/stela-db/stela/services/framework"
)

func main() {
	components := []framework.Component{accounts(), transfers(fraudCheck(os.Getenv("FRAUD"))), summaries()}
	if url := os.Getenv("DATABASE_URL"); url != "" {
		components = append(components, statements(url))
	}
	components = append(components, framework.Route("GET /receipts/{id}", receipt), framework.Middleware(noStore))
	framework.MainAll("bank", components...)
}
