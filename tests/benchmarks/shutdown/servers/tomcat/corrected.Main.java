import org.apache.catalina.LifecycleException;
import org.apache.catalina.core.StandardContext;
import org.apache.catalina.core.StandardService;
import org.apache.catalina.startup.Tomcat;

public class Main {
    public static void main(String[] arguments) throws LifecycleException {
        Tomcat tomcat = new Tomcat();
        tomcat.setBaseDir("/data");
        tomcat.setPort(8080);
        tomcat.getConnector().setProperty("address", "0.0.0.0");
        tomcat.getConnector().setProperty("bindOnInit", "false");
        ((StandardService) tomcat.getService()).setGracefulStopAwaitMillis(8000);
        StandardContext context = (StandardContext) tomcat.addContext("", null);
        Tomcat.addServlet(context, "routes", new Routes());
        context.addServletMappingDecoded("/*", "routes");
        Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(tomcat)));
        tomcat.start();
        tomcat.getServer().await();
    }

    private static void stop(Tomcat tomcat) {
        try {
            tomcat.stop();
        } catch (LifecycleException error) {
            error.printStackTrace();
        }
    }
}
