// Last changed in Oncegate 1.7.0.
package example;

import jakarta.servlet.*;
import jakarta.servlet.http.*;
import java.io.*;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.*;
import java.util.concurrent.atomic.AtomicBoolean;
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
import org.springframework.transaction.*;
import org.springframework.transaction.support.*;
import org.springframework.util.Assert;
import org.springframework.web.context.request.*;
import org.springframework.web.filter.OncePerRequestFilter;
import tools.jackson.databind.ObjectMapper;

/** Receipts for Spring Boot 3, on PostgreSQL, MariaDB or MySQL. Copy this file into a package that Spring scans. */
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
     *     that a frozen process cannot block the retries. On MariaDB and MySQL, the pool must set this timeout.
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
     * <pre>{@code return receipts.once(Payment.class, () -> createPayment(fields));}</pre>
     *
     * All code outside {@code work} runs again in a retry, so put every write and every check of stored data inside it.
     * The value always passes through JSON. If {@code work} throws, its writes are rolled back. This method never
     * begins or ends a transaction, and errors propagate unchanged. A response that starts before the commit is
     * replaced by a 500. The call fails if the thread has no request, or if another call of the request is running.
     */
    public <T> T once(Class<T> type, Supplier<T> work) {
        var current = (ServletRequestAttributes) RequestContextHolder.currentRequestAttributes();
        return once(current.getRequest(), null, type, work);
    }

    /** Accepts the request, so that any thread can call it. */
    public <T> T once(HttpServletRequest request, Class<T> type, Supplier<T> work) {
        return once(request, null, type, work);
    }

    /** If an operation has several transactions, give each call except the last a {@code step} name. */
    public <T> T once(HttpServletRequest request, String step, Class<T> type, Supplier<T> work) {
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
        if (attempt.isRunning.getAndSet(true)) {
            attempt.hasOverlap = true;
            throw new IllegalStateException("the calls of once() in one request must not overlap");
        }

        var callbacks = TransactionSynchronizationManager.getSynchronizations();
        boolean isInFunction = false, isReleased = false;
        try {
            jdbc.execute("SAVEPOINT receipt");
            boolean isNew = id == null || insertReceipt(id), isKeyedStep = id != null && step != null;
            byte[] body;
            if (isNew) {
                // On MariaDB and MySQL, an earlier read would take the snapshot before the function has its locks.
                if (isKeyedStep && isPostgres()) requireUnfinished(operation, step);
                isInFunction = true;
                T result = work.get();
                isInFunction = false;
                body = json.writerFor(type).writeValueAsBytes(result);
                if (isKeyedStep && !isPostgres()) requireUnfinished(operation, step);
            } else {
                // A retry loop does not reach this check, because its rollback has removed the row.
                Assert.state(!attempt.usedIds.contains(id), "this request has already used the receipt " + id);
                body = readBody(id);
                Assert.state(body != null, "once() did not save the receipt " + id);
            }
            T value = json.readValue(body, type);
            jdbc.execute("RELEASE SAVEPOINT receipt"); // This fails if the transaction has failed or ended.
            isReleased = true;
            if (isNew && id != null) {
                // An UPDATE can scan a small table, and would then conflict with unrelated SERIALIZABLE transactions.
                jdbc.update("INSERT INTO " + table + " (id, body) VALUES (?, ?) " + (isPostgres()
                        ? "ON CONFLICT (id) DO UPDATE SET body = excluded.body"
                        : "ON DUPLICATE KEY UPDATE body = VALUES(body)"), id, body);
            }
            attempt.usedIds.add(id);
            if (step == null && isNew) confirmAfterCommit(attempt, id, body);
            if (step == null && !isNew) attempt.state = State.COMMITTED;
            return value;
        } finally {
            if (!isReleased) rollBack(callbacks);
            if (isInFunction && !attempt.hasSteps) attempt.state = State.NOT_SAVED;
            attempt.isRunning.set(false);
        }
    }

    // Undoes a failed call, because the caller may catch the exception and commit. A savepoint cannot undo a new
    // callback or the changes in another resource, such as a JPA session, so the commit must fail in those cases.
    private void rollBack(List<TransactionSynchronization> earlierCallbacks) {
        try {
            jdbc.execute("ROLLBACK TO SAVEPOINT receipt");
            jdbc.execute("RELEASE SAVEPOINT receipt");
            if (TransactionSynchronizationManager.getResourceMap().size() == 1
                    && TransactionSynchronizationManager.getSynchronizations().equals(earlierCallbacks)) return;
        } catch (DataAccessException ignored) {
            // The caller receives the original exception.
        }
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override public void beforeCommit(boolean readOnly) {
                // After a TransactionException, Spring would omit the rollback.
                throw new IllegalStateException("once() has failed; catch its exception outside the transaction");
            }
        });
    }

    private void requireUnfinished(String operation, String step) {
        Assert.state(jdbc.queryForList("SELECT id FROM " + table + " WHERE id = ?", operation).isEmpty(),
                "the operation " + operation + " has finished without the step " + step);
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
            jdbc.execute("SET @receipts_timeout = @@innodb_lock_wait_timeout, innodb_lock_wait_timeout = 1");
            try {
                jdbc.update(insert, id);
                return true;
            } catch (DataAccessException error) {
                // Not every version of Spring translates ER_DUP_ENTRY into DuplicateKeyException.
                if (error.getCause() instanceof SQLException cause && cause.getErrorCode() == 1062) return false;
                throw error;
            } finally {
                jdbc.execute("SET innodb_lock_wait_timeout = @receipts_timeout");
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

    // Returns null unless once() has saved the row. In InnoDB, the row can be newer than the transaction's snapshot.
    private byte[] readBody(String id) {
        String lock = isPostgres() ? "" : " LOCK IN SHARE MODE";
        String query = "SELECT body FROM " + table + " WHERE id = ? AND status IS NULL" + lock;
        List<byte[]> bodies = jdbc.queryForList(query, byte[].class, id);
        return bodies.isEmpty() ? null : bodies.get(0);
    }

    // Spring also reports a commit if a NESTED rollback or an ignored database error has undone the call.
    private void confirmAfterCommit(Attempt attempt, String id, byte[] body) {
        // A rollback also undoes this setting. Reading the row could conflict with SERIALIZABLE transactions.
        String call = UUID.randomUUID().toString();
        if (isPostgres()) jdbc.queryForMap("SELECT set_config('receipts.call', ?, true)", call);
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            private boolean isCommitting, wasIntact;

            @Override public void beforeCommit(boolean readOnly) {
                // If PostgreSQL has failed the transaction, the query throws, so no AFTER_COMMIT listener runs.
                if (isPostgres()) jdbc.execute("SELECT 1");
                isCommitting = true;
            }

            // This method follows the application's BEFORE_COMMIT listeners, which can also fail the transaction.
            @Override public void beforeCompletion() { wasIntact = isCommitting && isIntact(); }

            private boolean isIntact() {
                return !isPostgres() ? id == null || Arrays.equals(body, readBody(id)) : call.equals(
                        jdbc.queryForObject("SELECT current_setting('receipts.call', true)", String.class));
            }

            // Unlike afterCommit(), this method also runs if a callback of the application throws.
            @Override public void afterCompletion(int status) {
                if (wasIntact && status == STATUS_COMMITTED) attempt.state = State.COMMITTED;
            }
        });
    }

    /** Creates the table unless it exists. Fails if an existing table lacks the columns of a receipt. */
    public void createTable() {
        String index = table + "_created_at", create = "CREATE TABLE IF NOT EXISTS " + table
                + " (id varchar(128) PRIMARY KEY, status smallint, headers text, body %s,"
                + " created_at %s NOT NULL DEFAULT CURRENT_TIMESTAMP%s)";
        jdbc.execute(isPostgres() ? create.formatted("bytea", "timestamptz", "")
                : create.formatted("longblob", "timestamp", ", INDEX " + index + " (created_at)"));
        requireColumns();
        if (isPostgres()) jdbc.execute("CREATE INDEX IF NOT EXISTS " + index + " ON " + table + " (created_at)");
    }

    /**
     * Deletes the receipts of the operations that finished more than {@code days} ago, which can then execute again.
     * The steps of an unfinished operation are kept.
     */
    public void deleteOldReceipts(int days) {
        requireColumns();
        // MySQL can read the table of a DELETE only through a derived table that it materializes.
        jdbc.update("""
                DELETE FROM %1$s WHERE %2$s
                  AND substr(id, 1, 32) IN (SELECT id FROM (SELECT DISTINCT id FROM %1$s WHERE %2$s) AS expired)"""
                .formatted(table, "created_at < CURRENT_TIMESTAMP - INTERVAL '" + days + "' DAY"));
    }

    private void requireColumns() {
        jdbc.execute("SELECT id, status, headers, body, created_at FROM " + table + " WHERE 1 = 0");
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
        final AtomicBoolean isRunning = new AtomicBoolean();
        volatile State state = State.UNUSED;
        volatile boolean hasSteps, hasOverlap, hasResponse, isReplaced;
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
            chain.doFilter(request, checked);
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
            State state = attempt.hasOverlap ? State.UNCONFIRMED : attempt.state;
            if (state == State.UNUSED || isCommitted()) return !attempt.isReplaced;
            if (status < 500 && state == State.UNCONFIRMED) {
                LogFactory.getLog(Receipts.class).error("replacing the status " + status
                        + " with 500, because the commit of the receipt is not confirmed");
                reset();
                setStatus(500);
                setContentLength(0);
                super.flushBuffer();
                attempt.isReplaced = true;
            } else if (status < 500 && hasKey) {
                // With "committed", Oncegate would replay even a 429 from another service.
                String committed = status < 400 || attempt.hasSteps ? "committed" : "after-commit";
                setHeader(HEADER, state == State.COMMITTED ? committed : "not-saved");
            } else if (containsHeader(HEADER)) {
                setHeader(HEADER, null); // Some containers keep the header, but Oncegate ignores it in a 5xx.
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
