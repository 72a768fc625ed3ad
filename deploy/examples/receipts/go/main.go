// A payment service with receipts, on SQLite or PostgreSQL. See ../README.md.
package main

import (
	"crypto/subtle"
	"database/sql"
	"encoding/json"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	_ "github.com/lib/pq"
	_ "github.com/mattn/go-sqlite3"
)

var db *sql.DB

func setting(name string) string {
	value := os.Getenv(name)
	if value == "" {
		log.Fatalf("set %s", name)
	}
	return value
}

func openDatabase() (err error) {
	if table := os.Getenv("RECEIPTS_TABLE"); table != "" {
		ReceiptsTable = table
	}
	if seconds := os.Getenv("IDLE_TRANSACTION_SECONDS"); seconds != "" {
		if ReceiptsIdleSeconds, err = strconv.Atoi(seconds); err != nil {
			return err
		}
	}
	driver, source, connections := "postgres", setting("DATABASE_URL"), 16
	if ReceiptsOnSQLite = strings.HasPrefix(source, "sqlite:"); ReceiptsOnSQLite {
		driver, connections = "sqlite3", 2
		// Without _txlock, a transaction that reads before it writes fails instead of waiting for the write lock.
		source = strings.TrimPrefix(source, "sqlite:") +
			"?_journal=WAL&_sync=FULL&_timeout=30000&_fk=on&_txlock=immediate"
	}
	if db, err = sql.Open(driver, source); err != nil {
		return err
	}
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	return nil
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

func createPayment(r *http.Request, reference string, amount int) (int, error) {
	// The transaction continues after a disconnect, so that a slow operation can finish before the next retry.
	tx, err := db.Begin()
	if err != nil {
		return 0, err
	}
	defer tx.Rollback()
	id, err := Once(r, tx, func() (id int, err error) {
		err = tx.QueryRow(`INSERT INTO payments (reference, amount) VALUES ($1, $2) RETURNING id`,
			reference, amount).Scan(&id)
		return id, err
	})
	if err != nil {
		return 0, err
	}
	return id, Commit(r, tx)
}

func postPayment(w http.ResponseWriter, r *http.Request) {
	var payment struct {
		Reference string
		Amount    int
	}
	if json.NewDecoder(r.Body).Decode(&payment) != nil || payment.Reference == "" || payment.Amount == 0 {
		http.Error(w, "reference and amount are required", http.StatusUnprocessableEntity)
		return
	}
	id, err := createPayment(r, payment.Reference, payment.Amount)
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
	err := openDatabase()
	if err != nil {
		log.Fatal(err)
	}
	switch strings.Join(os.Args[1:], " ") {
	case "init":
		serial := "serial"
		if ReceiptsOnSQLite {
			serial = "integer"
		}
		if err = CreateReceipts(db); err == nil {
			_, err = db.Exec(`CREATE TABLE IF NOT EXISTS payments (
				id ` + serial + ` PRIMARY KEY, reference text NOT NULL, amount integer NOT NULL)`)
		}
	case "prune":
		err = DeleteOldReceipts(db, 30*24*time.Hour)
	default:
		http.HandleFunc("/payments", postPayment)
		err = http.ListenAndServe("127.0.0.1:"+setting("PORT"), ReceiptMiddleware(authenticate(http.DefaultServeMux)))
	}
	if err != nil {
		log.Fatal(err)
	}
}
