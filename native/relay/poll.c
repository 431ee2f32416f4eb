// The epoll event loop of the relay and the resolver.
#include <errno.h>
#include <grp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "relay.h"

int poller;

_Noreturn void die(const char *what) {
  fprintf(stderr, "%s: %s: %s\n", program_invocation_short_name, what, strerror(errno));
  exit(1);
}

void watch(int fd, uint32_t events, struct source *s) {
  struct epoll_event e = {.events = events, .data.ptr = s};
  if (epoll_ctl(poller, EPOLL_CTL_ADD, fd, &e) < 0) die("epoll_ctl");
}

void rewatch(int fd, uint32_t events, struct source *s) {
  struct epoll_event e = {.events = events, .data.ptr = s};
  if (epoll_ctl(poller, EPOLL_CTL_MOD, fd, &e) < 0) die("epoll_ctl");
}

int64_t now_ms(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

void raise_nofile_limit(void) {
  struct rlimit files;
  if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);  // best effort: fewer connections at a time otherwise
  }
}

void drop_privileges(void) {
  if (geteuid() == 0 && (setgroups(0, NULL) < 0 || setgid(65534) < 0 || setuid(65534) < 0)) die("failed to drop root privileges");
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0) die("prctl");
}

void poll_once(int timeout_ms) {
  struct epoll_event events[64];
  int n = epoll_wait(poller, events, 64, timeout_ms);
  if (n < 0 && errno != EINTR) die("epoll_wait");
  for (int i = 0; i < n; i++) {
    struct source *s = events[i].data.ptr;
    if (!s->gone) s->ready(s, events[i].events);
  }
}
