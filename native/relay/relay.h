// What the relay's files share, and poll.c gives the resolver too.
#pragma once
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/socket.h>

// An epoll event source. `gone`: closed, and freed after the current batch of events, which may still refer to it.
struct source {
  void (*ready)(struct source *, uint32_t events);
  bool gone;
};

struct target {
  struct sockaddr_storage name;
  socklen_t size;
  unsigned count;  // consecutive IPv4 addresses from `name` on, which TCP tries in turn; otherwise 1
};

extern int poller;
_Noreturn void die(const char *what);
void watch(int fd, uint32_t events, struct source *s);
void rewatch(int fd, uint32_t events, struct source *s);
int64_t now_ms(void);
void raise_nofile_limit(void);
void drop_privileges(void);  // drops root and sets no_new_privs; open descriptors remain
void poll_once(int timeout_ms);

void tcp_serve(int fd, const struct target *t);
void tcp_free_closed(void);
void udp_serve(int fd, const struct target *t);
int udp_timeout_ms(void);  // until the next session may have expired; -1: none
void udp_expire(void);

static inline void signal_setup(void) { signal(SIGPIPE, SIG_IGN); }
