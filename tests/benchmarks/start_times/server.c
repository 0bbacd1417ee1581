/* A server that listens after START_MS, and responds after REQUEST_MS. Unlike an interpreter, it needs no time to boot. */
#include <arpa/inet.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

static const char RESPONSE[] = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
static volatile sig_atomic_t is_stopping;

static void stop(int number) { is_stopping = 1; }

static int setting(const char *name) { return atoi(getenv(name)); }

static int respond(int connection) {
    char request[4096];
    if (read(connection, request, sizeof request) <= 0) return 0;
    usleep(1000 * setting("REQUEST_MS"));
    return write(connection, RESPONSE, sizeof RESPONSE - 1) < 0;
}

int main(int count, char **arguments) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(8080)};
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    if (count > 1) { /* the healthcheck */
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        return connect(listener, (void *)&address, sizeof address) != 0;
    }
    signal(SIGTERM, stop);
    signal(SIGCHLD, SIG_IGN);
    usleep(1000 * setting("START_MS"));
    if (bind(listener, (void *)&address, sizeof address) || listen(listener, 512)) return 1;
    struct pollfd waiting = {listener, POLLIN};
    while (!is_stopping) {
        if (poll(&waiting, 1, 100) <= 0) continue;
        int connection = accept(listener, 0, 0);
        if (!fork()) {
            close(listener);
            return respond(connection);
        }
        close(connection);
    }
    close(listener);
    if (setting("GRACEFUL")) wait(0); /* with SIGCHLD ignored, this waits for all children */
    return 0;
}
