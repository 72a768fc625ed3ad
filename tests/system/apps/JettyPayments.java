// A Jetty server that sends its response in two parts. POST /pay/crash ends the process after the first part.

import java.io.IOException;
import java.net.InetSocketAddress;
import javax.servlet.http.HttpServletRequest;
import javax.servlet.http.HttpServletResponse;
import org.eclipse.jetty.server.Request;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.server.handler.AbstractHandler;

public class JettyPayments extends AbstractHandler {
    @Override
    public void handle(String path, Request base, HttpServletRequest request, HttpServletResponse response)
            throws IOException {
        base.setHandled(true);
        request.getInputStream().readAllBytes();
        response.getOutputStream().print("payment pay_");
        response.flushBuffer();
        if (path.equals("/pay/crash")) Runtime.getRuntime().halt(1);
        response.getOutputStream().print("1");
    }

    public static void main(String[] arguments) throws Exception {
        Server server = new Server(new InetSocketAddress("127.0.0.1", 0));
        server.setHandler(new JettyPayments());
        server.start();
        System.out.println(server.getURI().getPort());
    }
}
