// A net/http server that closes a connection after it has been idle for one second. Each response contains the
// number of requests that its connection has carried.
package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

type counterKey struct{}

func addCounter(parent context.Context, _ net.Conn) context.Context {
	return context.WithValue(parent, counterKey{}, new(int))
}

func main() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	fmt.Println(listener.Addr().(*net.TCPAddr).Port)
	handler := func(response http.ResponseWriter, request *http.Request) {
		io.Copy(io.Discard, request.Body)
		requests := request.Context().Value(counterKey{}).(*int)
		*requests++
		response.WriteHeader(http.StatusCreated)
		fmt.Fprint(response, *requests)
	}
	server := http.Server{Handler: http.HandlerFunc(handler), IdleTimeout: time.Second, ConnContext: addCounter}
	panic(server.Serve(listener))
}
