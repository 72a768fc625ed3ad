package example;

import static org.springframework.transaction.annotation.Propagation.*;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import jakarta.servlet.http.*;
import java.io.IOException;
import java.math.BigDecimal;
import java.nio.file.*;
import java.sql.SQLException;
import java.util.*;
import java.util.concurrent.*;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.*;
import org.springframework.web.bind.annotation.*;

/**
 * Adds the probe endpoint to the Spring example. tests/receipts/README.md describes it.
 * On Spring Boot, set server.error.path to /probe-error.
 */
@RestController
public class Probe {
    public interface Transactions {
        Object nested(Callable<?> work) throws Exception;
        Object serializable(Callable<?> work) throws Exception;
        Object required(Callable<?> work) throws Exception;
        Object requiresNew(Callable<?> work) throws Exception;
        Object supports(Callable<?> work) throws Exception;
        Object notSupported(Callable<?> work) throws Exception;
        Object selfInvocation(Callable<?> work) throws Exception;
    }

    @Component
    public static class AnnotatedTransactions implements Transactions {
        @Transactional(propagation = NESTED)
        public Object nested(Callable<?> work) throws Exception { return work.call(); }

        @Transactional(isolation = Isolation.SERIALIZABLE)
        public Object serializable(Callable<?> work) throws Exception { return work.call(); }

        @Transactional
        public Object required(Callable<?> work) throws Exception { return work.call(); }

        @Transactional(propagation = REQUIRES_NEW)
        public Object requiresNew(Callable<?> work) throws Exception { return work.call(); }

        @Transactional(propagation = SUPPORTS)
        public Object supports(Callable<?> work) throws Exception { return work.call(); }

        @Transactional(propagation = NOT_SUPPORTED)
        public Object notSupported(Callable<?> work) throws Exception { return work.call(); }

        public Object selfInvocation(Callable<?> work) throws Exception { return required(work); }
    }

    record Price(BigDecimal amount) {}

    static class Refusal extends RuntimeException {
        final int status;

        Refusal(int status) { this.status = status; }
    }

    private final JdbcTemplate jdbc;
    private final ObjectMapper json;
    private final Receipts receipts;
    private final Transactions transactions;

    Probe(JdbcTemplate jdbc, ObjectMapper json, Receipts receipts, Transactions transactions) {
        this.jdbc = jdbc;
        this.json = json;
        this.receipts = receipts;
        this.transactions = transactions;
    }

    @PostMapping("/probe")
    public ResponseEntity<?> probe(@RequestBody JsonNode plan, HttpServletRequest request, HttpServletResponse response)
            throws Exception {
        request.setAttribute("plan", plan);
        var body = Collections.singletonMap("value", performAll(plan, request, response));
        if (request.getAttribute("responded") != null) return null;
        int status = plan.get("status").asInt();
        response.setHeader("Location", "/payments/1");
        response.addCookie(new Cookie("first", "1"));
        if (!plan.get("stream").asBoolean()) return ResponseEntity.status(status).body(body);
        response.setStatus(status);
        for (byte octet : json.writeValueAsBytes(body)) {
            response.getOutputStream().write(octet);
            response.flushBuffer();
        }
        return null;
    }

    @PostMapping("/probe-future")
    public Future<?> future(@RequestBody JsonNode plan, HttpServletRequest request, HttpServletResponse response) {
        return CompletableFuture.supplyAsync(() -> undeclared(() -> probe(plan, request, response)));
    }

    @PostMapping("/probe-callable")
    public Callable<?> callable(@RequestBody JsonNode plan, HttpServletRequest request, HttpServletResponse response) {
        return () -> probe(plan, request, response);
    }

    /** Runs the filter inside a transaction that rolls back, as MockMvc does in a @Transactional test. */
    @PostMapping("/probe-test")
    public void test(@RequestBody JsonNode plan, HttpServletRequest request, HttpServletResponse response)
            throws Exception {
        var attributes = new HashMap<String, Object>();
        var fresh = new HttpServletRequestWrapper(request) {
            @Override public Object getAttribute(String name) { return attributes.get(name); }
            @Override public void setAttribute(String name, Object value) { attributes.put(name, value); }
        };
        transactions.required(() -> {
            new Receipts.ResponseFilter().doFilter(fresh, response,
                    (ignored, checked) -> undeclared(() -> performAll(plan, fresh, (HttpServletResponse) checked)));
            TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
            return null;
        });
    }

    @ExceptionHandler
    public void handle(Exception error, HttpServletRequest request, HttpServletResponse response) throws Exception {
        System.err.println(error);
        var plan = (JsonNode) request.getAttribute("plan");
        if (plan.has("error_page")) throw error;
        if (response.isCommitted()) return;
        if (plan.has("keep_headers")) response.resetBuffer();
        else response.reset();
        response.setStatus(NestedExceptionUtils.getMostSpecificCause(error) instanceof Refusal refusal
                ? refusal.status : plan.get("error_status").asInt());
        response.getOutputStream().print("{\"value\":\"error\"}");
    }

    @PostMapping("/probe-error")
    public void errorPage(HttpServletRequest request, HttpServletResponse response) throws IOException {
        if (request.getAttribute("plan") instanceof JsonNode plan && plan.has("error_page")) {
            response.setStatus(plan.get("error_page").asInt());
        }
        response.getOutputStream().print("{\"value\":\"error page\"}");
    }

    private Object performAll(JsonNode parent, HttpServletRequest request, HttpServletResponse response)
            throws Exception {
        Object value = null;
        for (JsonNode action : parent.get("actions")) value = perform(action, request, response);
        return value;
    }

    private Object perform(JsonNode action, HttpServletRequest request, HttpServletResponse response) throws Exception {
        Callable<?> inner = () -> performAll(action, request, response);
        String text = action.path("text").asText(), step = action.path("step").asText();
        switch (action.get("do").asText()) {
            case "sql": jdbc.execute(text); return null;
            case "query": return query(text).orElse(null);
            case "require": return query(text).orElseThrow(() -> new Refusal(402));
            case "value": return action.get("value");
            case "throw": throw new Refusal(action.get("status").asInt());
            case "sleep": Thread.sleep(action.get("milliseconds").asLong()); return null;
            case "gate":
                String file = action.get("file").asText();
                Files.writeString(Path.of(file + ".reached"), ".", StandardOpenOption.APPEND);
                while (!Files.exists(Path.of(file))) Thread.sleep(10);
                return null;
            case "transaction":
                if (action.get("serializable").asBoolean()) return transactions.serializable(inner);
                return transactions.nested(inner);
            case "rollback": TransactionAspectSupport.currentTransactionStatus().setRollbackOnly(); return null;
            case "once":
                return receipts.once(request, step.isEmpty() ? null : step, Object.class, () -> undeclared(inner));
            case "catch":
                try {
                    return inner.call();
                } catch (Exception error) {
                    return null;
                }
            case "retry":
                while (true) {
                    try {
                        return inner.call();
                    } catch (RuntimeException error) {
                        if (!(error.getCause() instanceof SQLException cause
                                && Arrays.asList("40001", "40P01").contains(cause.getSQLState()))) throw error;
                    }
                }
            case "mutex": synchronized (this) { return inner.call(); }
            // Only the tests of this stack use the remaining actions.
            case "required": return transactions.required(inner);
            case "requires-new": return transactions.requiresNew(inner);
            case "supports": return transactions.supports(inner);
            case "not-supported": return transactions.notSupported(inner);
            case "self-invocation": return transactions.selfInvocation(inner);
            case "other-data-source":
                var manager = new DataSourceTransactionManager(new DelegatingDataSource(jdbc.getDataSource()));
                return new TransactionTemplate(manager).execute(status -> undeclared(inner));
            case "read-other-data-source":
                return new JdbcTemplate(new DelegatingDataSource(jdbc.getDataSource())).queryForList("SELECT 1");
            case "throw-checked": throw new IOException("checked");
            case "before-commit":
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override public void beforeCommit(boolean readOnly) { undeclared(inner); }
                });
                return null;
            case "before-completion":
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override public void beforeCompletion() { undeclared(inner); }
                });
                return null;
            case "after-commit":
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override public void afterCommit() { undeclared(inner); }
                });
                return null;
            case "prices":
                Price[] prices = {new Price(new BigDecimal(text))};
                return receipts.once(request, Price[].class, () -> prices)[0].amount().toString();
            case "once-without-request": return receipts.once(Object.class, () -> undeclared(inner));
            case "persist": Jpa.persistPayment(text); return null;
            case "unserializable": return new Object();
            case "respond":
                request.setAttribute("responded", true);
                respond(action.get("how").asText(), action.get("status").asInt(), response);
                return null;
            default: throw new IllegalArgumentException("unknown action " + action);
        }
    }

    private static void respond(String how, int status, HttpServletResponse response) throws IOException {
        response.addCookie(new Cookie("first", "1"));
        if (!how.startsWith("send")) response.setStatus(status);
        switch (how) {
            case "send-error" -> response.sendError(status);
            case "send-message" -> response.sendError(status, "value");
            case "send-redirect" -> response.sendRedirect("/payments/1");
            case "flush" -> response.flushBuffer();
            case "flush-stream" -> response.getOutputStream().flush();
            case "close-stream" -> response.getOutputStream().close();
            case "flush-writer" -> response.getWriter().flush();
            case "close-writer" -> response.getWriter().close();
            case "fill-stream" -> response.getOutputStream().write("value".repeat(20_000).getBytes());
            case "fill-writer" -> response.getWriter().print("value".repeat(20_000));
            case "partial" -> response.getOutputStream().print("value");
            case "empty" -> {}
            default -> throw new IllegalArgumentException("unknown response " + how);
        }
    }

    private Optional<String> query(String text) {
        return jdbc.queryForList(text, String.class).stream().findFirst();
    }

    /** Passes a checked exception on without declaring it, as Kotlin does. */
    @SuppressWarnings("unchecked")
    private static <E extends Exception> Object undeclared(Callable<?> work) throws E {
        try {
            return work.call();
        } catch (Exception error) {
            throw (E) error;
        }
    }
}
