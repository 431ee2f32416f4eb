// A log driver plugin that works under dockerd too. It appends each container's entries to /CONTAINER-ID as they are, and
// prints its requests. The log option "test" makes it misbehave. It reads nothing while /paused exists.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/un.h>
#include <unistd.h>

static char request[1 << 16], entry[1 << 16];

static int read_all(int fd, char *to, size_t n) {
  for (ssize_t r; n; to += r, n -= r)
    if ((r = read(fd, to, n)) <= 0) return 0;
  return 1;
}

static char *text_after(const char *key) {
  char *value = strstr(request, key) + strlen(key);
  return strndup(value, strcspn(value, "\""));
}

static int open_log(void) { return open(text_after("\"ContainerID\":\""), O_RDWR | O_CREAT | O_APPEND, 0600); }

static void copy_entries(int fifo, int log) {
  for (uint32_t length; read_all(fifo, entry, 4);) {
    // In the middle of an entry, which is the worst moment to be killed.
    while (access("/paused", F_OK) == 0) usleep(20000);
    memcpy(&length, entry, 4);
    length = ntohl(length);
    if (length > sizeof entry - 4 || !read_all(fifo, entry + 4, length) || write(log, entry, length + 4) < 0) return;
  }
}

static void serve(int client) {
  size_t n = 0;
  while (!strstr(request, "\r\n\r\n"))
    if (!read_all(client, request + n++, 1)) return;
  char *length = strcasestr(request, "content-length:");
  if (length && !read_all(client, request + n, atoi(length + 15))) return;
  dprintf(1, "%.*s %s\n", (int)strcspn(request + 6, " "), request + 6, request + n);
  if (strstr(request, "\"test\":\"hang\"")) pause();
  while (strstr(request, ".StopLogging") && access("/paused", F_OK) == 0) usleep(20000);
  dprintf(client, "HTTP/1.0 200 OK\r\n\r\n");
  if (strstr(request, "\"test\":\"fail\"")) dprintf(client, "{\"Err\":\"url is required\"}");
  else if (strstr(request, ".Capabilities")) dprintf(client, "{\"Cap\":{\"ReadLogs\":%s}}", getenv("READ_LOGS"));
  else if (strstr(request, ".ReadLogs")) sendfile(client, open_log(), NULL, 1 << 30);
  else if (strstr(request, ".StartLogging")) {
    int fifo = open(text_after("\"File\":\""), O_RDONLY), log = open_log();
    dprintf(client, "{\"Err\":\"%s\"}", fifo < 0 ? "no FIFO" : "");
    close(client);
    copy_entries(fifo, log);
  } else dprintf(client, "{}");
}

int main(void) {
  struct sockaddr_un address = {AF_UNIX, "/run/docker/plugins/log.sock"};
  int listener = socket(AF_UNIX, SOCK_STREAM, 0);
  signal(SIGCHLD, SIG_IGN);
  signal(SIGTERM, _exit);
  if (bind(listener, (struct sockaddr *)&address, sizeof address) < 0 || listen(listener, 16) < 0) return 1;
  for (;;) {
    int client = accept(listener, NULL, NULL);
    if (fork() == 0) return serve(client), 0;
    close(client);
  }
}
