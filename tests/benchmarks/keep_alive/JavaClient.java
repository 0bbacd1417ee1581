// One user of java.net.http: `JavaClient URL BURST PAUSE`. `users.py` describes the arguments.
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;

public class JavaClient {
    public static void main(String[] arguments) throws InterruptedException {
        // It repeats no POST that it has sent, but would repeat a refused connection.
        System.setProperty("jdk.httpclient.disableRetryConnect", "true");
        var client = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
        var request = HttpRequest.newBuilder(URI.create(arguments[0]))
            .timeout(Duration.ofSeconds(30))
            .POST(HttpRequest.BodyPublishers.ofString("x"))
            .build();
        int burst = Integer.parseInt(arguments[1]);
        double pause = Double.parseDouble(arguments[2]);
        while (true) {
            for (int sent = 0; sent < burst; sent++) {
                try {
                    System.out.println(client.send(request, HttpResponse.BodyHandlers.discarding()).statusCode());
                } catch (IOException error) {
                    System.out.println(error);
                }
            }
            Thread.sleep((long) (Math.random() * pause * 1000));
        }
    }
}
