package example;

import javax.persistence.*;
import javax.sql.DataSource;
import org.hibernate.ejb.Ejb3Configuration;
import org.springframework.orm.jpa.*;
import org.springframework.orm.jpa.vendor.HibernateJpaDialect;

/** Gives the probe a JPA transaction manager, with Debian's Hibernate 3.6 on PostgreSQL. */
public class Jpa {
    /** The ID is not generated, so Hibernate delays the insert until it flushes the session. */
    @Entity
    @Table(name = "payments")
    @org.hibernate.annotations.Proxy(lazy = false)
    public static class Payment {
        @Id String reference;
        int amount;
    }

    private static EntityManagerFactory factory;

    static JpaTransactionManager transactionManager(DataSource pool) {
        var configuration = new Ejb3Configuration().addAnnotatedClass(Payment.class)
                .setProperty("hibernate.dialect", "org.hibernate.dialect.PostgreSQLDialect")
                .setProperty("hibernate.connection.release_mode", "on_close");
        configuration.setDataSource(pool);
        factory = configuration.buildEntityManagerFactory();
        var manager = new JpaTransactionManager(factory);
        manager.setDataSource(pool);
        manager.setJpaDialect(new HibernateJpaDialect());
        return manager;
    }

    static void persistPayment(String reference) {
        var payment = new Payment();
        payment.reference = reference;
        EntityManagerFactoryUtils.getTransactionalEntityManager(factory).persist(payment);
    }
}
