package example;

import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import javax.sql.DataSource;
import org.springframework.jdbc.core.JdbcTemplate;

class Database {
    /** Returns a pool for a URL such as postgresql://user:password@host/shop or mysql://user:password@host/shop. */
    static HikariDataSource connect(String url, int idleSeconds) {
        var pool = new HikariDataSource();
        pool.setJdbcUrl("jdbc:" + url.replaceFirst("^mysql:", "mariadb:").replaceFirst("//[^/]*@", "//"));
        String userInfo = URI.create(url).getUserInfo();
        if (userInfo != null) {
            String[] parts = userInfo.split(":", 2);
            pool.setUsername(parts[0]);
            if (parts.length == 2) pool.setPassword(parts[1]);
        }
        if (url.startsWith("mysql:")) {
            // Only MariaDB runs the first statement, and only MySQL runs the second. wait_timeout also closes idle
            // connections, which the pool detects and replaces before it uses them.
            pool.setConnectionInitSql("/*M! SET idle_transaction_timeout = %1$s */ /*!80000 SET wait_timeout = %1$s */"
                    .formatted(idleSeconds));
        }
        return pool;
    }

    static void runCommand(String command, DataSource dataSource, Receipts receipts) {
        switch (command) {
            case "init" -> {
                receipts.createTable();
                new JdbcTemplate(dataSource).execute("CREATE TABLE IF NOT EXISTS payments "
                        + "(id serial PRIMARY KEY, reference varchar(255) NOT NULL, amount integer NOT NULL)");
            }
            case "prune" -> receipts.deleteOldReceipts(30);
            default -> throw new IllegalArgumentException("the command must be init or prune");
        }
    }
}
