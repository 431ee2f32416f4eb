// shoal-httpd -f -p PORT -h DIR: as much of busybox's httpd as the lab's web page needs, on hosts without busybox. It serves the
// regular files below DIR, and /cgi-bin/who, for which an image without a shell has nobody else: the name of this host.
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <unistd.h>

enum { REQUEST_BYTES_MAX = 8192, CLIENT_SECONDS_MAX = 5 };

static _Noreturn void fail(const char *what) {
  fprintf(stderr, "shoal-httpd: %s: %s\n", what, strerror(errno));
  exit(1);
}

static void say(int client, const char *text, size_t bytes) {
  while (bytes > 0) {
    ssize_t n = send(client, text, bytes, MSG_NOSIGNAL);
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return;  // the client has disconnected
    text += n;
    bytes -= (size_t)n;
  }
}

static void answer(int client, const char *status, const char *type, off_t bytes) {
  char head[256];
  int n = snprintf(head, sizeof head, "HTTP/1.0 %s\r\nContent-Type: %s\r\nContent-Length: %lld\r\nConnection: close\r\n\r\n", status, type,
                   (long long)bytes);
  say(client, head, (size_t)n);
}

static void refuse(int client, const char *status) {
  answer(client, status, "text/plain", (off_t)strlen(status));
  say(client, status, strlen(status));
}

static void tell_host(int client) {
  char name[256] = "";
  gethostname(name, sizeof name - 2);
  strcat(name, "\n");
  answer(client, "200 OK", "text/plain", (off_t)strlen(name));
  say(client, name, strlen(name));
}

static void serve(int client, int dir) {
  char request[REQUEST_BYTES_MAX];
  size_t have = 0;
  for (;;) {
    ssize_t n = recv(client, request + have, sizeof request - 1 - have, 0);
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return;
    have += (size_t)n;
    request[have] = 0;
    if (strstr(request, "\r\n\r\n") || strstr(request, "\n\n")) break;
    if (have == sizeof request - 1) return refuse(client, "431 Request Header Fields Too Large");
  }
  bool head = !strncmp(request, "HEAD /", 6);
  if (!head && strncmp(request, "GET /", 5)) return refuse(client, "501 Not Implemented");
  char *path = strchr(request, '/') + 1;
  path[strcspn(path, " ?\r\n")] = 0;
  if (!strcmp(path, "cgi-bin/who")) return tell_host(client);
  if (*path == '/' || strstr(path, "..")) return refuse(client, "400 Bad Request");
  int file = openat(dir, *path ? path : "index.html", O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  struct stat s;
  if (file < 0 || fstat(file, &s) < 0 || !S_ISREG(s.st_mode))
    refuse(client, "404 Not Found");
  else {
    answer(client, "200 OK", "text/html", s.st_size);
    for (off_t sent = 0; !head && sent < s.st_size;)
      if (sendfile(client, file, &sent, (size_t)(s.st_size - sent)) <= 0 && errno != EINTR) break;
  }
  if (file >= 0) close(file);
}

// As the first process of a container it gets only the signals that it asks for.
static void end(int signal) {
  (void)signal;
  _exit(0);
}

int main(int argc, char **argv) {
  int port = 80;
  const char *home = ".";
  for (int c; (c = getopt(argc, argv, "fp:h:")) >= 0;) {
    if (c == 'p') port = atoi(optarg);
    if (c == 'h') home = optarg;
    if (c == '?') return 2;
  }
  signal(SIGTERM, end);
  signal(SIGINT, end);
  signal(SIGPIPE, SIG_IGN);  // sendfile has no MSG_NOSIGNAL
  int dir = open(home, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (dir < 0) fail(home);
  int server = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), one = 1;
  if (server < 0) fail("socket");
  setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
  struct sockaddr_in where = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
  if (bind(server, (struct sockaddr *)&where, sizeof where) < 0) fail("bind");
  if (listen(server, 128) < 0) fail("listen");
  for (;;) {
    int client = accept4(server, NULL, NULL, SOCK_CLOEXEC);
    if (client < 0) {
      if (errno == EINTR || errno == ECONNABORTED) continue;
      fail("accept");
    }
    // One after another: a client that says nothing holds up the others no longer than this.
    struct timeval limit = {.tv_sec = CLIENT_SECONDS_MAX};
    setsockopt(client, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    setsockopt(client, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
    serve(client, dir);
    close(client);
  }
}
