package example;

import jakarta.servlet.http.HttpServletRequest;
import java.util.Map;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;

public interface Payments {
    record Payment(long id) {}

    Payment create(HttpServletRequest request, String reference, int amount);
}

@Service
class JdbcPayments implements Payments {
    private final JdbcTemplate jdbc;
    private final Receipts receipts;

    JdbcPayments(JdbcTemplate jdbc, Receipts receipts) {
        this.jdbc = jdbc;
        this.receipts = receipts;
    }

    @Override
    @Transactional
    public Payment create(HttpServletRequest request, String reference, int amount) {
        return receipts.once(request, Payment.class, () -> new Payment(jdbc.queryForObject(
                "INSERT INTO payments (reference, amount) VALUES (?, ?) RETURNING id", Long.class, reference, amount)));
    }
}

@RestController
class PaymentController {
    private final Payments payments;

    PaymentController(Payments payments) {
        this.payments = payments;
    }

    @PostMapping("/payments")
    public ResponseEntity<?> create(HttpServletRequest request, @RequestBody Map<String, Object> fields) {
        if (fields.get("reference") instanceof String reference && fields.get("amount") instanceof Integer amount) {
            return ResponseEntity.status(201).body(payments.create(request, reference, amount));
        }
        return ResponseEntity.status(422).body(Map.of("error", "reference and amount are required"));
    }
}
