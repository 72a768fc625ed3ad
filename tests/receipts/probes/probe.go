// Adds POST /probe to the Go example. conformance_test.py describes the request.
package main

import (
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"time"
)

func probe(w http.ResponseWriter, r *http.Request, tx *sql.Tx) {
	var plan struct {
		Reference, Gate, Error, Body string
		SQL                          []string
		Stream                       bool
		Status                       int
	}
	json.NewDecoder(r.Body).Decode(&plan)
	var id int
	row := tx.QueryRow(`INSERT INTO payments (reference, amount) VALUES ($1, 1) RETURNING id`, plan.Reference)
	if err := row.Scan(&id); err != nil {
		panic(err)
	}
	for _, statement := range plan.SQL {
		tx.Exec(statement)
	}
	if plan.Gate != "" {
		for err := os.WriteFile(plan.Gate, nil, 0o600); err == nil; _, err = os.Stat(plan.Gate) {
			time.Sleep(10 * time.Millisecond)
		}
	}
	switch {
	case plan.Error == "not-found":
		http.NotFound(w, r)
	case plan.Error != "":
		panic(plan.Error)
	case plan.Stream:
		fmt.Fprint(w, "first part")
		w.(http.Flusher).Flush()
		fmt.Fprint(w, "second part")
	default:
		http.SetCookie(w, &http.Cookie{Name: "first", Value: "a b", Expires: time.Now().Add(time.Minute), HttpOnly: true})
		http.SetCookie(w, &http.Cookie{Name: "second", Value: "2"})
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Location", fmt.Sprint("/payments/", id))
		w.WriteHeader(plan.Status)
		body, _ := hex.DecodeString(plan.Body)
		w.Write(body)
	}
}

func init() {
	db, _ := openDatabase()
	http.HandleFunc("/probe", func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if cause := recover(); cause == "redirect" {
				http.Redirect(w, r, "/error", http.StatusFound)
			} else if cause != nil {
				w.WriteHeader(http.StatusInternalServerError)
			}
		}()
		WithReceipt(db, probe).ServeHTTP(w, r)
	})
}
