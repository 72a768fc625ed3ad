// The endpoints of node/routers.mjs on ServeMux. Each handler returns its name in X-Handler. Prints the port number.
package main

import (
	"fmt"
	"log"
	"net"
	"net/http"
)

func main() {
	mux := http.NewServeMux()
	// Go 1.19 has neither methods nor placeholders in patterns.
	for _, endpoint := range [][3]string{
		{"POST", "/v1/pay", "pay"},
		{"GET", "/v1/keys", "keys"},
		{"POST", "/hooks/in", "hook"},
		{"POST", "/internal/transfer", "transfer"},
		{"GET", "/admin/open", "other"},
		{"GET", "/admin/", "admin"},
	} {
		method, name := endpoint[0], endpoint[2]
		mux.HandleFunc(endpoint[1], func(response http.ResponseWriter, request *http.Request) {
			if request.Method == method || (request.Method == "HEAD" && method == "GET") {
				response.Header().Set("X-Handler", name)
			}
		})
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(listener.Addr().(*net.TCPAddr).Port)
	log.Fatal(http.Serve(listener, mux))
}
