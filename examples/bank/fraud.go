package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
)

// A checker reports whether a transfer looks honest. The key is the same in each retry.
type checker func(ctx context.Context, key string, m Move) (bool, error)

// fraudCheck asks the service at a URL. Without one, only large amounts are suspicious.
func fraudCheck(service string) checker {
	return func(ctx context.Context, key string, m Move) (bool, error) {
		if service == "" {
			return m.Amount <= 1000, nil
		}
		address := fmt.Sprintf("%s/%s/%d", service, url.PathEscape(m.Transfer), m.Amount)
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
		if err != nil {
			return false, err
		}
		request.Header.Set("Idempotency-Key", key)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return false, err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusForbidden {
			return false, fmt.Errorf("the fraud check responds with %s", response.Status)
		}
		return response.StatusCode == http.StatusOK, nil
	}
}
