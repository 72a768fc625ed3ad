package example;

import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;

/** A payment service with receipts, on PostgreSQL, MariaDB or MySQL. The optional argument is "init" or "prune". */
@SpringBootApplication
public class Application {
    @Bean
    DataSource dataSource(@Value("${DATABASE_URL}") String url, @Value("${receipts.idle-seconds}") int idleSeconds) {
        return Database.connect(url, idleSeconds);
    }

    public static void main(String[] arguments) {
        var application = new SpringApplication(Application.class);
        if (arguments.length == 0) {
            application.run();
            return;
        }
        application.setWebApplicationType(WebApplicationType.NONE);
        try (var context = application.run()) {
            Database.runCommand(arguments[0], context.getBean(DataSource.class), context.getBean(Receipts.class));
        }
    }
}
