// A payment service with receipts, on SQLite or PostgreSQL. See ../README.md.
package main

import (
	"crypto/subtle"
	"database/sql"
	"encoding/json"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	_ "github.com/lib/pq"
	_ "github.com/mattn/go-sqlite3"
)

func setting(name string) string {
	value := os.Getenv(name)
	if value == "" {
		log.Fatalf("set %s", name)
	}
	return value
}

// openDatabase returns the database and its column type for a generated ID.
func openDatabase() (*sql.DB, string) {
	driver, source, serial, connections := "postgres", setting("DATABASE_URL"), "serial", 16
	if strings.HasPrefix(source, "sqlite:") {
		driver, serial, connections = "sqlite3", "integer", 2
		source = strings.TrimPrefix(source, "sqlite:") + "?_journal=WAL&_sync=FULL&_timeout=30000&_fk=on"
	}
	db, err := sql.Open(driver, source)
	if err != nil {
		log.Fatal(err)
	}
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	return db, serial
}

func authenticate(next http.Handler) http.Handler {
	expected := []byte("Bearer " + setting("API_TOKEN"))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), expected) != 1 {
			http.Error(w, "invalid token", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func createPayment(w http.ResponseWriter, r *http.Request, tx *sql.Tx) {
	var payment struct {
		Reference string
		Amount    int
	}
	if json.NewDecoder(r.Body).Decode(&payment) != nil || payment.Reference == "" || payment.Amount == 0 {
		http.Error(w, "reference and amount are required", http.StatusUnprocessableEntity)
		return
	}
	var id int
	err := tx.QueryRow(`INSERT INTO payments (reference, amount) VALUES ($1, $2) RETURNING id`,
		payment.Reference, payment.Amount).Scan(&id)
	if err != nil {
		log.Print(err)
		http.Error(w, "internal server error", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusCreated)
	json.NewEncoder(w).Encode(map[string]int{"id": id})
}

func main() {
	db, serial := openDatabase()
	var err error
	switch strings.Join(os.Args[1:], " ") {
	case "init":
		_, err = db.Exec(ReceiptsSchema +
			`CREATE TABLE payments (id ` + serial + ` PRIMARY KEY, reference text NOT NULL, amount integer NOT NULL)`)
	case "prune":
		err = DeleteOldReceipts(db, 30*24*time.Hour)
	default:
		http.Handle("/payments", WithReceipt(db, createPayment))
		err = http.ListenAndServe("127.0.0.1:"+setting("PORT"), authenticate(http.DefaultServeMux))
	}
	if err != nil {
		log.Fatal(err)
	}
}
