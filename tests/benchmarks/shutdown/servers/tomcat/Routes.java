import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Map;

public class Routes extends HttpServlet {
    private static final Map<String, Integer> DELAYS = Map.of("/", 20, "/instant", 0, "/slow", 4000, "/health", 0);

    @Override
    protected void doGet(HttpServletRequest request, HttpServletResponse response)
            throws IOException, ServletException {
        Integer delay = DELAYS.get(request.getRequestURI());
        if (delay == null) {
            response.sendError(404);
            return;
        }
        try {
            Thread.sleep(delay);
        } catch (InterruptedException error) {
            throw new ServletException(error);
        }
        response.getWriter().println("ok");
    }
}
