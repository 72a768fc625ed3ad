package example;

import java.util.Map;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.simple.SimpleJdbcInsert;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;

public interface Payments {
    record Payment(long id) {}

    Payment create(String reference, int amount);
}

@Service
class JdbcPayments implements Payments {
    private final SimpleJdbcInsert insert;
    private final Receipts receipts;

    JdbcPayments(JdbcTemplate jdbc, Receipts receipts) {
        this.insert = new SimpleJdbcInsert(jdbc).withTableName("payments").usingColumns("reference", "amount")
                .usingGeneratedKeyColumns("id");
        this.insert.setAccessTableColumnMetaData(false);
        this.receipts = receipts;
    }

    @Override
    @Transactional
    public Payment create(String reference, int amount) {
        return receipts.once(Payment.class, () -> new Payment(
                insert.executeAndReturnKey(Map.of("reference", reference, "amount", amount)).longValue()));
    }
}

@RestController
class PaymentController {
    private final Payments payments;

    PaymentController(Payments payments) {
        this.payments = payments;
    }

    @PostMapping("/payments")
    public ResponseEntity<?> create(@RequestBody Map<String, Object> fields) {
        if (fields.get("reference") instanceof String reference && fields.get("amount") instanceof Integer amount) {
            return ResponseEntity.status(201).body(payments.create(reference, amount));
        }
        return ResponseEntity.status(422).body(Map.of("error", "reference and amount are required"));
    }
}
