# Black-box tests of the binary, with one CTest test per file. To run a file directly, set ONCEGATE_BIN. The files can
# run in parallel, because each uses its own ports, temporary directories and PostgreSQL server.
foreach(name real_clients exactly_once kill takeover examples byte_exact bad_input limits keys outcomes
        client_disconnect in_flight policy_options store_outage lifetime lifecycle commands observability streaming
        delivery_recovery
        late_response recording handoff handoff_transports upstream_restart
        request_variants route_identity
        connections forwarding reload signals large_transfers upgrade upstream_servers forwarding_options tls_clients
        matrix webhooks shadow outcome_probe refresh duplicate_detection attempts key_sources personal_data completer
        credentials signature
        async_delivery fingerprint_body redirects_and_oauth clock methods principal access cors errors policy_page
        jwks scope_limit body_rate threads
        large_records encryption records console attempt_api admin_security sqlite_failures tracing postgres_restart
        equivalent_requests
        postgres_failover postgres_pgbouncer postgres_access postgres_limits postgres_batch)
  oncegate_python_test("system: ${name}" system system/${name}_test.py)
endforeach()

if(NOT ONCEGATE_SANITIZE)
  oncegate_python_test("system: 100 upstream restarts" system system/upstream_restart_test.py --long FULL)
  set_tests_properties("${build_prefix}system: 100 upstream restarts" PROPERTIES RUN_SERIAL ON)
endif()

# Raw HTTP/1.1 request and response cases, grouped by topic. See `python3 -B tests/system/wire/run.py --help`.
foreach(group request_framing chunked_requests request_lines request_fields hosts_and_targets hop_by_hop expectations
        trailers interim_responses response_heads response_framing connections segments mutated_requests
        mutated_responses)
  string(REPLACE "_" " " words ${group})
  oncegate_python_test("system: wire ${words}" system system/wire/run.py ${group})
endforeach()

# Oncegate must pass every case in the proxy comparison suite. To test other proxies, see
# `python3 -B tests/peers/run.py --help`.
oncegate_python_test("system: peers" system peers/run.py oncegate)

# Runs each benchmark for one second to check that it still works. Performance is not checked.
oncegate_python_test("bench: smoke run" system bench/run.py
    --binary $<TARGET_FILE:oncegate> --seconds 1 --rounds 1 --connections 8)
