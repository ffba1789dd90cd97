package main

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strings"
)

// issueToken stands in for both the metadata server and an OAuth token server.
func (g *gateway) issueToken(w http.ResponseWriter, r *http.Request) {
	g.Lock()
	current := g.behavior
	g.Unlock()
	switch current.TokenFault {
	case "hang":
		<-r.Context().Done()
	case "reject":
		respond(w, http.StatusBadRequest, object{"error": "invalid_grant"})
	default:
		// Google's libraries accept a metadata server's token only with this header.
		w.Header().Set("Metadata-Flavor", "Google")
		respond(w, http.StatusOK, object{
			"access_token":      current.Token,
			"token_type":        "Bearer",
			"issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
			"expires_in":        3600,
		})
	}
}

// credential returns the request's access token, or the key id if a service account has signed its own token.
func credential(r *http.Request) string {
	token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	encoded, _, _ := strings.Cut(token, ".")
	var header struct{ Kid string }
	if text, err := base64.RawURLEncoding.DecodeString(encoded); err == nil && json.Unmarshal(text, &header) == nil {
		return header.Kid
	}
	return token
}
