# Black-box tests of the binary, with one CTest test per file. To run a file directly, set ONCEGATE_BIN. The files can
# run in parallel, because each uses its own ports, temporary directories and PostgreSQL server.
foreach(name real_clients exactly_once kill takeover examples byte_exact bad_input limits keys outcomes evidence
        client_disconnect in_flight policy_options store_outage lifetime lifecycle commands observability streaming
        store_format migrate_from background
        delivery_recovery label_probe crash_recovery saved_stores
        late_response long_streams recording handoff handoff_transports upstream_restart
        request_variants routers route_identity redirected_retries server_addresses
        connections forwarding reload signals large_transfers upgrade upstream_servers forwarding_options tls_clients
        matrix webhooks outcome_probe refresh observe observe_mode duplicates attempts key_sources personal_data
        completer credentials signature summary content
        async_delivery fingerprint_body redirects_and_oauth clock methods principal access cors errors policy_page
        jwks scope_limit body_rate threads gateway proxy_command proxy_settings
        large_records encryption records console attempt_api admin_security sqlite_failures tracing postgres_restart
        http2_peers http2_hostile http2_conformance http2_upstream overload throttle
        browser front_proxies
        init equivalent_requests long_work incident grpc protocol_change storage_budget system_limits awaiting_retry
        postgres_failover postgres_pgbouncer postgres_access postgres_limits postgres_batch postgres_settings
        postgres_compression
        postgres_locks postgres_operations citus citus_failures citus_routing upstream_transactions operation_id)
  # The label postgres selects the files that can use the database in ONCEGATE_TEST_STORE_URL.
  set(labels system)
  file(STRINGS ${CMAKE_CURRENT_LIST_DIR}/${name}_test.py uses_postgres REGEX "OnPostgres|on_both_stores")
  if(uses_postgres)
    list(APPEND labels postgres)
  endif()
  oncegate_python_test("system: ${name}" "${labels}" system/${name}_test.py)
endforeach()
if(ONCEGATE_SANITIZE)
  # This file limits the latency of 300 concurrent clients, for which an instrumented program needs the whole machine.
  set_tests_properties("${build_prefix}system: postgres_limits" PROPERTIES RUN_SERIAL ON)
endif()

# Repeats tests with HTTP/2 from the client, to the upstream, or both. Most combinations are FULL tests.
foreach(pair http1-http2 http2-http1 http2-http2)
  foreach(name exactly_once byte_exact kill large_transfers)
    set(tier FULL)
    if("${name} ${pair}" MATCHES "^byte_exact http2-http2$")
      set(tier "")
    endif()
    oncegate_python_test("system: ${name}, ${pair}" system system/${name}_test.py ${tier})
    set_property(TEST "${build_prefix}system: ${name}, ${pair}" APPEND PROPERTY ENVIRONMENT
        "ONCEGATE_TEST_PROTOCOLS=${pair}")
  endforeach()
endforeach()

# Registers a FULL test that uses the PostgreSQL 18 programs, which tests/deploy/tools.sh installs.
function(oncegate_postgresql_18_test name)
  oncegate_python_test("PostgreSQL 18: ${name}" system ${ARGN} FULL)
  set_property(TEST "PostgreSQL 18: ${name}" APPEND PROPERTY ENVIRONMENT
      "ONCEGATE_TEST_POSTGRES_BIN=${PROJECT_SOURCE_DIR}/build/tools/postgresql-18/bin" "ONCEGATE_TEST_STORE_URL=")
endfunction()

if(NOT build_prefix)
  foreach(name exactly_once byte_exact async_delivery records attempt_api lifetime postgres_pgbouncer postgres_settings)
    oncegate_postgresql_18_test(${name} system/${name}_test.py)
  endforeach()
  oncegate_postgresql_18_test(chaos chaos/run.py --seconds 15 --seed 1)
  oncegate_python_test("system: application_servers" system system/application_servers_test.py FULL)
  oncegate_python_test("system: all upstream transactions" system system/upstream_transactions_test.py --long FULL)
  oncegate_python_test("system: all routers" system system/routers_test.py --long FULL)
  oncegate_python_test("system: all redirected retries" system system/redirected_retries_test.py --long FULL)
  oncegate_python_test("system: all front proxies" system system/front_proxies_test.py --long FULL)
  oncegate_python_test("system: all storage_budget cases" system system/storage_budget_test.py --long FULL)
  oncegate_python_test("system: a million paths" system system/observe_test.py --long ManyPaths FULL)
  oncegate_python_test("system: 1,000 distinct orders" system system/duplicates_test.py --long -k distinct FULL)
  oncegate_python_test("system: 20 crashes with Django" system system/crash_recovery_test.py --long FULL)
  oncegate_python_test("system: etcd" system system/etcd_test.py FULL)
  oncegate_python_test("system: sdks" system system/sdks_test.py FULL)
  oncegate_python_test("system: patroni" system system/patroni_test.py FULL)
  oncegate_python_test("system: 100 upstream restarts" system system/upstream_restart_test.py --long UpstreamRestarts
      FULL)
  oncegate_python_test("system: 40 HTTP/2 upstream restarts" system system/upstream_restart_test.py --long Http2Restarts
      FULL)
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
oncegate_python_test("bench: shared database smoke run" system bench/shared_database.py
    $<TARGET_FILE:oncegate> --smoke FULL)
oncegate_python_test("bench: hostile clients smoke run" system bench/hostile.py $<TARGET_FILE:oncegate> --smoke FULL)
oncegate_python_test("bench: overloaded upstream smoke run" system bench/overload.py
    $<TARGET_FILE:oncegate> --smoke FULL)
oncegate_python_test("bench: partly failing upstream smoke run" system bench/partial_failure.py
    $<TARGET_FILE:oncegate> --seconds 2 FULL)

if(CMAKE_BUILD_TYPE STREQUAL "Release" AND NOT build_prefix)
  oncegate_python_test("bench: instruction and system call counts" system bench/instructions.py
      $<TARGET_FILE:oncegate> --check FULL)
  set_tests_properties("bench: instruction and system call counts" PROPERTIES RUN_SERIAL ON)
endif()
