// shoal-relay [--detached] { tcp|udp FD ADDRESS PORT }...: a userland proxy from inherited sockets to addresses, for published ports
// that DNAT cannot redirect (from IPv6 to an IPv4-only container, and from ::1). A TCP socket must be listening, a UDP
// socket bound. It exits at EOF on stdin, whose other end the daemon holds; with --detached only by a signal.
// ADDRESS may be a range, FIRST+COUNT: a TCP connection goes to the first address that accepts it.
//
// One thread, level-triggered epoll. TCP data stays in the kernel (splice through one pipe per direction).
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "relay.h"

static bool parse_target(char *address, const char *port, struct target *t) {
  struct sockaddr_in *v4 = (struct sockaddr_in *)&t->name;
  struct sockaddr_in6 *v6 = (struct sockaddr_in6 *)&t->name;
  char *end;
  unsigned long n = strtoul(port, &end, 10);
  if (*end || n == 0 || n > 65535) return false;
  char *plus = strchr(address, '+');
  t->count = 1;
  if (plus) {
    *plus = '\0';
    t->count = strtoul(plus + 1, &end, 10);
    if (*end || t->count == 0 || t->count > 1024) return false;
  }
  if (inet_pton(AF_INET, address, &v4->sin_addr) == 1) {
    v4->sin_family = AF_INET;
    v4->sin_port = htons(n);
    t->size = sizeof *v4;
    return true;
  }
  if (inet_pton(AF_INET6, address, &v6->sin6_addr) != 1) return false;
  v6->sin6_family = AF_INET6;
  v6->sin6_port = htons(n);
  t->size = sizeof *v6;
  return true;
}

static void exit_on_stdin_eof(struct source *s, uint32_t events) {
  (void)s, (void)events;
  char bytes[64];
  ssize_t n = read(0, bytes, sizeof bytes);
  if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) exit(0);
}

int main(int argc, char **argv) {
  bool is_detached = argc > 1 && !strcmp(argv[1], "--detached");
  if (is_detached) argc--, argv++;
  if (argc < 5 || (argc - 1) % 4) {
    fputs("usage: shoal-relay [--detached] { tcp|udp FD ADDRESS PORT }...\n", stderr);
    return 2;
  }
  signal_setup();
  raise_nofile_limit();
  poller = epoll_create1(EPOLL_CLOEXEC);
  if (poller < 0) die("epoll_create1");
  static struct source daemon_end = {exit_on_stdin_eof};
  if (!is_detached) watch(0, EPOLLIN, &daemon_end);
  for (int i = 1; i < argc; i += 4) {
    struct target t = {0};
    int fd = atoi(argv[i + 1]);
    if (fd < 3 || fcntl(fd, F_SETFL, O_NONBLOCK) < 0 || !parse_target(argv[i + 2], argv[i + 3], &t)) {
      fprintf(stderr, "shoal-relay: bad port: %s %s %s %s\n", argv[i], argv[i + 1], argv[i + 2], argv[i + 3]);
      return 2;
    }
    fcntl(fd, F_SETFD, FD_CLOEXEC);
    if (!strcmp(argv[i], "tcp")) tcp_serve(fd, &t);
    else udp_serve(fd, &t);
  }
  drop_privileges();
  for (;;) {
    poll_once(udp_timeout_ms());
    tcp_free_closed();
    udp_expire();
  }
}
