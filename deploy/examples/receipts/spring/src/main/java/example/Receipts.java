package example;

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.ObjectMapper;
import jakarta.servlet.*;
import jakarta.servlet.http.*;
import java.io.*;
import java.lang.reflect.UndeclaredThrowableException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.*;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.stereotype.Component;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.*;
import org.springframework.util.Assert;
import org.springframework.web.filter.OncePerRequestFilter;

/** Receipts for Spring Boot 3 with JDBC, on PostgreSQL or MariaDB. Copy this file into a package that Spring scans. */
@Component
public class Receipts {
    private static final String ATTEMPT = Attempt.class.getName();
    private static final String HEADER = "Idempotency-Receipt";

    private final JdbcTemplate jdbc;
    private final ObjectMapper json;
    private final String table;
    private final int idleSeconds;

    /**
     * @param table Each service needs its own table. With a shared table, one service can return the receipt of
     *     another.
     * @param idleSeconds PostgreSQL ends a transaction with a receipt if it receives no statement for this time, so
     *     that a frozen process cannot block the retries. On MariaDB, set idle_transaction_timeout on the connections
     *     of the pool instead.
     */
    public Receipts(DataSource dataSource, ObjectMapper json, @Value("${receipts.table:receipts}") String table,
            @Value("${receipts.idle-seconds:60}") int idleSeconds) {
        this.jdbc = new JdbcTemplate(dataSource);
        this.json = json;
        this.table = table;
        this.idleSeconds = idleSeconds;
    }

    /**
     * Calls {@code work} and saves its value in the current transaction, or returns the value that an earlier attempt
     * committed. In a method with {@code @Transactional}, write:
     *
     * <pre>{@code return receipts.once(request, Payment.class, () -> createPayment(fields));}</pre>
     *
     * All code outside {@code work} runs again in a retry, so put every write and every check of stored data inside it.
     * The value always passes through JSON. If {@code work} throws, nothing is saved. This method never begins or ends
     * a transaction, and database errors propagate unchanged. A response that starts before the commit is replaced by
     * a 500. Any thread can call this method, but the calls for one request must not overlap.
     */
    public <T> T once(HttpServletRequest request, Class<T> type, Supplier<T> work) {
        return once(request, null, type, work);
    }

    /** Accepts a generic type, such as {@code new TypeReference<List<Payment>>() {}}. */
    public <T> T once(HttpServletRequest request, TypeReference<T> type, Supplier<T> work) {
        return once(request, null, type, work);
    }

    /** If an operation has several transactions, give each call except the last a {@code step} name. */
    public <T> T once(HttpServletRequest request, String step, Class<T> type, Supplier<T> work) {
        return run(request, step, json.constructType(type), work);
    }

    /** Accepts a step name and a generic type. */
    public <T> T once(HttpServletRequest request, String step, TypeReference<T> type, Supplier<T> work) {
        return run(request, step, json.constructType(type.getType()), work);
    }

    private <T> T run(HttpServletRequest request, String step, JavaType type, Supplier<T> work) {
        String operation = operationOf(request);
        String id = operation == null || step == null ? operation : operation + ":" + step;
        Attempt attempt = (Attempt) request.getAttribute(ATTEMPT);
        Assert.state(attempt != null || operation == null, "once() requires Receipts.ResponseFilter");
        if (attempt == null) attempt = new Attempt(); // A test can call a handler without any filter.
        attempt.state = State.UNCONFIRMED;
        attempt.hasSteps |= step != null;
        requireTransaction();
        Assert.state(!attempt.hasResponse, "once() must precede the response");
        Assert.isTrue(step == null || step.matches("[a-z0-9_-]{1,64}"), "a step name must match [a-z0-9_-]{1,64}");

        try {
            if (id != null && !insertReceipt(id)) {
                // A retry loop does not reach this check, because its rollback has removed the row.
                Assert.state(!attempt.usedIds.contains(id), "this request has already used the receipt " + id);
                byte[] body = readBody(id);
                Assert.state(body != null, "once() did not save the receipt " + id);
                T value = json.readValue(body, type);
                attempt.usedIds.add(id);
                if (step == null) attempt.state = State.COMMITTED;
                return value;
            }
            byte[] body = json.writerFor(type).writeValueAsBytes(execute(attempt, id, () -> {
                Assert.state(id == null || step == null
                        || jdbc.queryForList("SELECT id FROM " + table + " WHERE id = ?", operation).isEmpty(),
                        "the operation " + operation + " has finished without the step " + step);
                return work.get();
            }));
            T value = json.readValue(body, type);
            if (id != null) {
                // An UPDATE can scan a small table, and would then conflict with unrelated SERIALIZABLE transactions.
                jdbc.update("INSERT INTO " + table + " (id, body) VALUES (?, ?) " + (isPostgres()
                        ? "ON CONFLICT (id) DO UPDATE SET body = excluded.body"
                        : "ON DUPLICATE KEY UPDATE body = VALUES(body)"), id, body);
                attempt.usedIds.add(id);
            }
            if (step == null) confirmAfterCommit(attempt, id, body);
            return value;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private <T> T execute(Attempt attempt, String id, Supplier<T> work) {
        jdbc.execute("SAVEPOINT receipt"); // The release fails if the transaction has failed or ended in the meantime.
        T value;
        try {
            value = work.get();
        } catch (Throwable error) {
            try { // The caller may catch the exception and commit.
                jdbc.execute("RELEASE SAVEPOINT receipt");
                if (id != null) jdbc.update("DELETE FROM " + table + " WHERE id = ?", id);
            } catch (DataAccessException ignored) {
                // This transaction can no longer commit the row.
            }
            if (!attempt.hasSteps) attempt.state = State.NOT_SAVED;
            if (error instanceof RuntimeException || error instanceof Error) throw error;
            // Kotlin and Lombok can throw a checked exception, after which Spring would commit the partial writes.
            throw new UndeclaredThrowableException(error);
        }
        jdbc.execute("RELEASE SAVEPOINT receipt");
        return value;
    }

    // Spring reports a commit without naming the DataSource, so no other DataSource may have a transaction.
    private void requireTransaction() {
        Assert.state(TransactionSynchronizationManager.isActualTransactionActive(), "once() requires a transaction");
        var open = new ArrayList<>();
        TransactionSynchronizationManager.getResourceMap().forEach((key, resource) -> {
            if (key instanceof DataSource source && resource instanceof ConnectionHolder holder) {
                try {
                    // JPA does not set this flag. JdbcTemplate also sets it for a connection without a transaction.
                    if (holder.isSynchronizedWithTransaction()) new DataSourceTransactionManager(source).getTransaction(
                            new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_MANDATORY));
                    open.add(holder);
                } catch (IllegalTransactionStateException ignored) {
                    // This connection has no transaction.
                }
            }
        });
        Object own = TransactionSynchronizationManager.getResource(jdbc.getDataSource());
        Assert.state(open.size() == 1 && open.contains(own), "once() requires a transaction on its DataSource only");
    }

    // Returns false if the receipt exists. Throws after waiting one second for an overlapping attempt.
    private boolean insertReceipt(String id) {
        String insert = "INSERT INTO " + table + " (id) VALUES (?)";
        if (!isPostgres()) {
            try {
                jdbc.update("SET STATEMENT innodb_lock_wait_timeout = 1 FOR " + insert, id);
                return true;
            } catch (DataAccessException error) {
                // Not every version of Spring translates ER_DUP_ENTRY into DuplicateKeyException.
                if (error.getCause() instanceof SQLException cause && cause.getErrorCode() == 1062) return false;
                throw error;
            }
        }
        // The application keeps an idle timeout that is shorter.
        Object previous = jdbc.queryForMap("""
                SELECT current_setting('lock_timeout') AS previous,
                  CASE WHEN current_setting(name)::interval NOT BETWEEN '1ms' AND value::interval
                    THEN set_config(name, value, true) END
                FROM (VALUES ('idle_in_transaction_session_timeout', ?)) AS idle (name, value)""",
                idleSeconds + "s").get("previous");
        jdbc.execute("SET LOCAL lock_timeout = '1s'");
        int inserted = jdbc.update(insert + " ON CONFLICT DO NOTHING", id);
        jdbc.queryForMap("SELECT set_config('lock_timeout', ?, true)", previous);
        return inserted == 1;
    }

    // Returns null unless once() has saved the row. On MariaDB, the row can be newer than the transaction's snapshot.
    private byte[] readBody(String id) {
        String lock = isPostgres() ? "" : " LOCK IN SHARE MODE";
        List<byte[]> bodies =
                jdbc.queryForList("SELECT body FROM " + table + " WHERE id = ? AND status IS NULL" + lock,
                        byte[].class, id);
        return bodies.isEmpty() ? null : bodies.get(0);
    }

    // Spring also reports a commit if a NESTED rollback or an ignored database error has undone the call.
    private void confirmAfterCommit(Attempt attempt, String id, byte[] body) {
        BooleanSupplier isIntact;
        if (isPostgres()) {
            // A rollback also undoes this setting. Reading the row could conflict with SERIALIZABLE transactions.
            String call = UUID.randomUUID().toString();
            jdbc.queryForMap("SELECT set_config('receipts.call', ?, true)", call);
            isIntact = () ->
                    call.equals(jdbc.queryForObject("SELECT current_setting('receipts.call', true)", String.class));
        } else {
            isIntact = () -> id == null || Arrays.equals(body, readBody(id));
        }
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            private boolean wasIntact;

            @Override public void beforeCommit(boolean readOnly) { wasIntact = isIntact.getAsBoolean(); }

            // Unlike afterCommit(), this method also runs if a callback of the application throws.
            @Override public void afterCompletion(int status) {
                if (wasIntact && status == STATUS_COMMITTED) attempt.state = State.COMMITTED;
            }
        });
    }

    /** Creates the table unless it exists. You can also copy the statements into a migration. */
    public void createTable() {
        jdbc.execute("""
                CREATE TABLE IF NOT EXISTS %s (
                  id varchar(128) PRIMARY KEY, status smallint, headers text, body %s,
                  created_at %s NOT NULL DEFAULT CURRENT_TIMESTAMP)"""
                .formatted(table, isPostgres() ? "bytea" : "longblob", isPostgres() ? "timestamptz" : "timestamp"));
        jdbc.execute("CREATE INDEX IF NOT EXISTS %1$s_created_at ON %1$s (created_at)".formatted(table));
    }

    /**
     * Deletes the receipts of the operations that finished more than {@code days} ago, which can then execute again.
     * The steps of an unfinished operation are kept.
     */
    public void deleteOldReceipts(int days) {
        jdbc.update("DELETE FROM %1$s WHERE %2$s AND substr(id, 1, 32) IN (SELECT id FROM %1$s WHERE %2$s)"
                .formatted(table, "created_at < CURRENT_TIMESTAMP - INTERVAL '" + days + "' DAY"));
    }

    private boolean isPostgres() {
        return jdbc.execute((Connection c) -> c.getMetaData().getDatabaseProductName().equals("PostgreSQL"));
    }

    private static String operationOf(HttpServletRequest request) {
        String operation = request.getHeader("Idempotency-Operation");
        return operation == null || operation.isEmpty() ? null : operation;
    }

    private enum State { UNUSED, UNCONFIRMED, NOT_SAVED, COMMITTED }

    /** The receipts of one request, which can have several dispatches and threads. */
    private static class Attempt {
        final Set<String> usedIds = new HashSet<>();
        volatile State state = State.UNUSED;
        volatile boolean hasSteps, hasResponse, isReplaced;
    }

    /** Sets Idempotency-Receipt, or replaces the response with a 500 if the commit of a receipt is not confirmed. */
    @Component
    @Order(Ordered.HIGHEST_PRECEDENCE)
    public static class ResponseFilter extends OncePerRequestFilter {
        @Override protected boolean shouldNotFilterAsyncDispatch() { return false; }
        @Override protected boolean shouldNotFilterErrorDispatch() { return false; }

        // The transaction of a @Transactional test never commits.
        @Override protected boolean shouldNotFilter(HttpServletRequest request) {
            return operationOf(request) == null && TransactionSynchronizationManager.isActualTransactionActive();
        }

        @Override
        protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
                throws ServletException, IOException {
            if (request.getAttribute(ATTEMPT) == null) request.setAttribute(ATTEMPT, new Attempt());
            var checked = new CheckedResponse(request, response);
            try {
                chain.doFilter(request, checked);
            } catch (Throwable error) {
                checked.check(500);
                throw error;
            }
            if (!request.isAsyncStarted()) checked.check();
        }
    }

    /** Checks the attempt before each call that can send the headers. It does not buffer the body. */
    private static class CheckedResponse extends HttpServletResponseWrapper {
        private final Attempt attempt;
        private final boolean hasKey;

        CheckedResponse(HttpServletRequest request, HttpServletResponse response) {
            super(response);
            attempt = (Attempt) request.getAttribute(ATTEMPT);
            hasKey = operationOf(request) != null;
        }

        boolean check() throws IOException { return check(getStatus()); }

        // Returns false if the response has been replaced, in which case the caller discards its output.
        boolean check(int status) throws IOException {
            attempt.hasResponse = true;
            State state = attempt.state;
            if (state == State.UNUSED || isCommitted()) return !attempt.isReplaced;
            if (status < 500 && state == State.UNCONFIRMED) {
                LogFactory.getLog(Receipts.class).error("replacing the status " + status
                        + " with 500, because the commit of the receipt is not confirmed");
                reset();
                setStatus(500);
                setContentLength(0);
                super.flushBuffer();
                attempt.isReplaced = true;
            } else if (hasKey && status < 500 && (state == State.NOT_SAVED || status < 400 || attempt.hasSteps)) {
                // A 4xx after a commit has no header. Otherwise, Oncegate would replay even a 429 from another service.
                setHeader(HEADER, state == State.COMMITTED ? "committed" : "not-saved");
            } else if (containsHeader(HEADER)) {
                // An error handler has changed the status after a write. Only reset() can remove a header.
                var kept = new TreeMap<String, List<String>>(String.CASE_INSENSITIVE_ORDER);
                for (String name : getHeaderNames()) kept.put(name, List.copyOf(getHeaders(name)));
                List.of(HEADER, "Content-Length", "Date").forEach(kept::remove);
                String contentType = getContentType();
                reset();
                setStatus(status);
                kept.forEach((name, values) -> values.forEach(value -> addHeader(name, value)));
                setContentType(contentType);
            }
            return !attempt.isReplaced;
        }

        @Override public void flushBuffer() throws IOException { if (check()) super.flushBuffer(); }
        @Override public void sendRedirect(String url) throws IOException { if (check(302)) super.sendRedirect(url); }
        @Override public void sendError(int status) throws IOException { if (check(status)) super.sendError(status); }
        @Override public void sendError(int status, String message) throws IOException {
            if (check(status)) super.sendError(status, message);
        }

        @Override public ServletOutputStream getOutputStream() throws IOException {
            ServletOutputStream target = super.getOutputStream();
            return new ServletOutputStream() {
                @Override public boolean isReady() { return target.isReady(); }
                @Override public void setWriteListener(WriteListener listener) { target.setWriteListener(listener); }
                @Override public void flush() throws IOException { if (check()) target.flush(); }
                @Override public void close() throws IOException { if (check()) target.close(); }
                @Override public void write(int octet) throws IOException { if (check()) target.write(octet); }
                @Override public void write(byte[] bytes, int start, int length) throws IOException {
                    if (check()) target.write(bytes, start, length);
                }
            };
        }

        @Override public PrintWriter getWriter() throws IOException {
            PrintWriter target = super.getWriter();
            return new PrintWriter(new Writer() {
                @Override public void flush() throws IOException { if (check()) target.flush(); }
                @Override public void close() throws IOException { if (check()) target.close(); }
                @Override public void write(char[] text, int start, int length) throws IOException {
                    if (check()) target.write(text, start, length);
                }
            }) {
                @Override public boolean checkError() { return super.checkError() || target.checkError(); }
            };
        }
    }
}
