# The built program as a black box: one ctest a file, each runnable by hand with ONCEGATE_BIN set. They share nothing: ports are
# free ones, state lies in temporary directories, each file starts the PostgreSQL it needs.
foreach(name real_clients exactly_once kill takeover examples byte_exact bad_input limits keys outcomes gone_clients in_flight
        policy_options store_trouble lifetime lifecycle commands observability streaming connections forwarding reload signals
        relay upgrade upstream_servers edits tls_clients matrix webhooks shadow ask refresh suspects attempts key_places personal_data completer inbox
        fingerprint_content undisturbed clock methods principal access cors errors policy_page
        large_records encryption records console attempt_api hostile_admin sqlite_failures tracing postgres_restart postgres_failover postgres_pgbouncer postgres_access
        postgres_limits postgres_batch)
  oncegate_python_test("system: ${name}" system system/${name}_test.py)
endforeach()

# Raw HTTP/1.1 cases in both directions, by subject; `python3 -B wire/run.py --help` tells how to play them by hand.
foreach(group request_framing chunked_requests request_lines request_fields hosts_and_targets hop_by_hop expectations trailers
        interim_responses response_heads response_framing connections segments damaged damaged_answers)
  string(REPLACE "_" " " words ${group})
  oncegate_python_test("system: wire ${words}" system system/wire/run.py ${group})
endforeach()

# What other proxies are compared by: Oncegate passes every case. `python3 -B tests/peers/run.py --help` tells how to play the others.
oncegate_python_test("system: peers" system peers/run.py oncegate)

# The bench is a program to look at, not a test of speed; a run of a second a case shows that it still works.
oncegate_python_test("bench: smoke run" system bench/run.py
    --binary $<TARGET_FILE:oncegate> --seconds 1 --rounds 1 --connections 8)
