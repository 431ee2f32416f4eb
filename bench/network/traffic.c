// Both ends of what `npm run bench -- network` measures. It runs in the network namespaces of hosts and containers, so that no image needs it.
//   traffic serve PORT               TCP: takes what comes, and says at its end how many bytes that were
//   traffic send ADDRESS PORT MS     TCP: one stream for so long; prints Gbit/s as received
//   traffic connect ADDRESS PORT N   TCP: N connections one after another; prints the median time of connect(2) in microseconds
//   traffic ask NAME MS              asks 127.0.0.11 for an address, 16 questions at a time; prints answers a second
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { PIECE = 256 * 1024, CONNECTIONS = 65536, WINDOW = 16, TIMEOUT_S = 2 };
static char piece[PIECE];

static void fail(const char *what) {
  fprintf(stderr, "traffic: %s: %s\n", what, strerror(errno));
  exit(1);
}

static double now(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec + t.tv_nsec / 1e9;
}

static struct sockaddr_in at(const char *address, const char *port) {
  struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons(atoi(port))};
  if (inet_pton(AF_INET, address, &a.sin_addr) != 1) fail(address);
  return a;
}

/**
 * Connections grow by what the way takes: BBR, which some hosts have as default, sends by an estimate of its own, and that differs by more than the
 * ways do.
 */
static const char GROWTH[] = "cubic";

/** `took`: seconds of connect(2) alone; may be NULL. */
static int open_to(struct sockaddr_in to, int type, double *took) {
  int s = socket(AF_INET, type, 0);
  struct timeval timeout = {.tv_sec = TIMEOUT_S};
  setsockopt(s, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(s, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  if (type == SOCK_STREAM) setsockopt(s, IPPROTO_TCP, TCP_CONGESTION, GROWTH, sizeof GROWTH - 1);  // else the host's default
  double begun = now();
  if (s < 0 || connect(s, (struct sockaddr *)&to, sizeof to) < 0) fail("connect");
  if (took) *took = now() - begun;
  return s;
}

static void serve(const char *port) {
  static uint64_t bytes[CONNECTIONS];
  struct sockaddr_in any = at("0.0.0.0", port);
  int listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0), one = 1;
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
  if (bind(listener, (struct sockaddr *)&any, sizeof any) < 0 || listen(listener, 4096) < 0) fail("listen");
  int poll = epoll_create1(0);
  struct epoll_event e = {.events = EPOLLIN, .data.fd = listener};
  epoll_ctl(poll, EPOLL_CTL_ADD, listener, &e);
  puts("ready");
  fflush(stdout);
  while (epoll_wait(poll, &e, 1, -1) >= 0 || errno == EINTR) {
    int s = e.data.fd;
    if (s == listener) {
      while ((s = accept4(listener, NULL, NULL, SOCK_NONBLOCK)) >= 0) {
        if (s >= CONNECTIONS) fail("too many connections");
        bytes[s] = 0;
        e = (struct epoll_event){.events = EPOLLIN, .data.fd = s};
        epoll_ctl(poll, EPOLL_CTL_ADD, s, &e);
      }
      continue;
    }
    ssize_t n = read(s, piece, sizeof piece);
    if (n > 0) {
      bytes[s] += n;
    } else if (n == 0 || errno != EAGAIN) {
      if (n == 0 && bytes[s] > 0 && write(s, &bytes[s], sizeof bytes[s]) < 0) perror("traffic: write");
      close(s);
    }
  }
  fail("epoll_wait");
}

static void stream(struct sockaddr_in to, double seconds) {
  int s = open_to(to, SOCK_STREAM, NULL);
  double begun = now();
  while (now() - begun < seconds)
    if (write(s, piece, sizeof piece) < 0) fail("write");
  shutdown(s, SHUT_WR);
  uint64_t received;
  if (read(s, &received, sizeof received) != sizeof received) fail("no answer");
  printf("%.4f\n", received * 8 / (now() - begun) / 1e9);
}

static int smaller(const void *a, const void *b) {
  double x = *(const double *)a, y = *(const double *)b;
  return (x > y) - (x < y);
}

static void connections(struct sockaddr_in to, int count) {
  double *took = calloc(count, sizeof *took);
  for (int i = 0; i < count; i++) {
    int s = open_to(to, SOCK_STREAM, &took[i]);
    // Reset: no port stays taken after it.
    struct linger none = {.l_onoff = 1};
    setsockopt(s, SOL_SOCKET, SO_LINGER, &none, sizeof none);
    close(s);
  }
  qsort(took, count, sizeof *took, smaller);
  printf("%.2f\n", took[count / 2] * 1e6);
}

static void ask(const char *name, double seconds) {
  unsigned char question[512] = {0, 0, 1, 0, 0, 1};
  size_t length = 12;
  for (const char *label = name; *label;) {
    size_t n = strcspn(label, ".");
    question[length++] = n;
    memcpy(question + length, label, n);
    length += n;
    label += n + (label[n] == '.');
  }
  memcpy(question + length, "\0\0\1\0\1", 5);
  length += 5;
  int s = open_to(at("127.0.0.11", "53"), SOCK_DGRAM, NULL);
  long answers = 0;
  double begun = now();
  for (int i = 0; i < WINDOW; i++) send(s, question, length, 0);
  while (now() - begun < seconds) {
    unsigned char answer[512];
    ssize_t n = recv(s, answer, sizeof answer, 0);
    if (n < 12 || (answer[3] & 15) != 0 || answer[7] == 0) fail("no address");
    answers++;
    send(s, question, length, 0);
  }
  printf("%.0f\n", answers / (now() - begun));
}

int main(int argc, char **argv) {
  const char *mode = argc > 1 ? argv[1] : "";
  if (argc == 3 && !strcmp(mode, "serve")) serve(argv[2]);
  else if (argc == 5 && !strcmp(mode, "send")) stream(at(argv[2], argv[3]), atof(argv[4]) / 1000);
  else if (argc == 5 && !strcmp(mode, "connect")) connections(at(argv[2], argv[3]), atoi(argv[4]));
  else if (argc == 4 && !strcmp(mode, "ask")) ask(argv[2], atof(argv[3]) / 1000);
  else return fprintf(stderr, "traffic: see the head of traffic.c\n"), 2;
  return 0;
}
