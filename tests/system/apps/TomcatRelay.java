// A Tomcat server that calls another service and relays its status, headers and body, as a Spring controller does when
// it returns the ResponseEntity of a RestTemplate. Usage: java TomcatRelay.java DIRECTORY SERVICE_PORT

import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import org.apache.catalina.Context;
import org.apache.catalina.startup.Tomcat;

public class TomcatRelay extends HttpServlet {
    private final URI service;

    TomcatRelay(URI service) {
        this.service = service;
    }

    @Override
    protected void doPost(HttpServletRequest request, HttpServletResponse response) throws IOException {
        HttpURLConnection call = (HttpURLConnection) service.toURL().openConnection(Proxy.NO_PROXY);
        call.setDoOutput(true);
        request.getInputStream().transferTo(call.getOutputStream());
        response.setStatus(call.getResponseCode());
        call.getHeaderFields().forEach((name, values) -> {
            if (name != null) values.forEach(value -> response.addHeader(name, value));
        });
        call.getInputStream().transferTo(response.getOutputStream());
        response.flushBuffer();
    }

    public static void main(String[] arguments) throws Exception {
        Tomcat tomcat = new Tomcat();
        tomcat.setBaseDir(arguments[0]);
        tomcat.setPort(0);
        tomcat.getConnector().setProperty("address", "127.0.0.1");
        Context context = tomcat.addContext("", null);
        Tomcat.addServlet(context, "relay", new TomcatRelay(URI.create("http://127.0.0.1:" + arguments[1] + "/")));
        context.addServletMappingDecoded("/*", "relay");
        tomcat.start();
        System.out.println(tomcat.getConnector().getLocalPort());
        tomcat.getServer().await();
    }
}
