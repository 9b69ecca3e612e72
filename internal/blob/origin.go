package blob

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
)

// maxErrorBytes is more than any error document of a store.
const maxErrorBytes = 64 << 10

// checkOrigin rejects a response that would pass for the store's word that an object is gone, although anything on
// the way may have sent it. The library takes every 404 for "no such key", and a web page for a successful deletion.
func checkOrigin(request *http.Request, response *http.Response) error {
	status := response.StatusCode
	isForeign := request.Method == http.MethodDelete && status/100 == 2 && status != http.StatusNoContent
	if status == http.StatusNotFound {
		body, err := io.ReadAll(io.LimitReader(response.Body, maxErrorBytes))
		if err != nil {
			return err
		}
		response.Body.Close()
		response.Body = io.NopCloser(bytes.NewReader(body))
		isForeign = !isErrorDocument(body)
	}
	if isForeign {
		return fmt.Errorf("the response with status %d is not one of S3; check the endpoint, and any proxy before it", status)
	}
	return nil
}

func isErrorDocument(body []byte) bool {
	var document element
	return xml.Unmarshal(body, &document) == nil && document.XMLName.Local == "Error" && document.text("Code") != ""
}
