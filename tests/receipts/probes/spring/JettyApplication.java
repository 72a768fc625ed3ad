package example;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.net.InetSocketAddress;
import java.util.EnumSet;
import javax.servlet.DispatcherType;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.servlet.*;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.http.converter.json.MappingJackson2HttpMessageConverter;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.interceptor.TransactionInterceptor;
import org.springframework.web.context.support.GenericWebApplicationContext;
import org.springframework.web.servlet.DispatcherServlet;
import org.springframework.web.servlet.mvc.method.annotation.*;

/** Runs the example on Debian's Spring 4.3 and Jetty 9. Debian has no Spring Boot, and its @Configuration fails. */
public class JettyApplication {
    public static void main(String[] arguments) throws Exception {
        var environment = System.getenv();
        int idleSeconds = Integer.parseInt(environment.getOrDefault("IDLE_TRANSACTION_SECONDS", "60"));
        var pool = Database.connect(environment.get("DATABASE_URL"), idleSeconds);
        var json = new ObjectMapper();
        var receipts = new Receipts(pool, json, environment.getOrDefault("RECEIPTS_TABLE", "receipts"), idleSeconds);
        if (arguments.length > 0) {
            Database.runCommand(arguments[0], pool, receipts);
            return;
        }

        var jdbc = new JdbcTemplate(pool);
        var manager = environment.containsKey("PROBE_JPA")
                ? Jpa.transactionManager(pool) : new DataSourceTransactionManager(pool);
        manager.setValidateExistingTransaction(environment.containsKey("PROBE_VALIDATE_TRANSACTIONS"));
        var advice = new TransactionInterceptor(manager, new AnnotationTransactionAttributeSource());
        var context = new GenericWebApplicationContext();
        var payments = (Payments) proxy(new JdbcPayments(jdbc, receipts), advice);
        context.getBeanFactory().registerSingleton("payments", new PaymentController(payments));
        if (Boolean.getBoolean("probe")) {
            var transactions = (Probe.Transactions) proxy(new Probe.AnnotatedTransactions(), advice);
            context.getBeanFactory().registerSingleton("probe", new Probe(jdbc, json, receipts, transactions));
        }
        var adapter = new RootBeanDefinition(RequestMappingHandlerAdapter.class);
        adapter.getPropertyValues().add("messageConverters", new MappingJackson2HttpMessageConverter(json));
        context.registerBeanDefinition("adapter", adapter);
        context.registerBeanDefinition("mapping", new RootBeanDefinition(RequestMappingHandlerMapping.class));
        context.registerBeanDefinition("errors", new RootBeanDefinition(ExceptionHandlerExceptionResolver.class));

        var handler = new ServletContextHandler();
        var dispatches = EnumSet.allOf(DispatcherType.class);
        handler.addFilter(new FilterHolder(new Receipts.ResponseFilter()), "/*", dispatches);
        handler.addFilter(new FilterHolder(new TokenFilter(environment.get("API_TOKEN"))), "/*", dispatches);
        handler.addServlet(new ServletHolder(new DispatcherServlet(context)), "/");
        if (Boolean.getBoolean("probe")) {
            var errorPages = new ErrorPageErrorHandler();
            errorPages.addErrorPage(400, 599, "/probe-error");
            handler.setErrorHandler(errorPages);
        }
        context.setServletContext(handler.getServletContext());
        context.refresh();
        var server = new Server(new InetSocketAddress("127.0.0.1", Integer.parseInt(environment.get("PORT"))));
        server.setHandler(handler);
        server.start();
    }

    private static Object proxy(Object target, TransactionInterceptor advice) {
        var factory = new ProxyFactory(target);
        factory.addAdvice(advice);
        return factory.getProxy();
    }
}
