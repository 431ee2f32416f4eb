// TCP: for each connection another one to the target, and a pipe each way between them.
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <unistd.h>

#include "relay.h"

enum { CHUNK = 65536 };
// Connect timeouts for a range of addresses. The first pass skips silent addresses quickly; the second is for slow links.
enum { FIRST_PASS_MS = 1000, SECOND_PASS_MS = 10000 };

struct listener {
  struct source source;
  int fd;
  bool paused;  // out of descriptors: resumed when a connection closes
  struct target target;
  unsigned preferred;  // the offset of the address that accepted last
  struct listener *next;
};

struct link;
// One end of a connection.
struct end {
  struct source source;
  struct link *link;
  struct end *other;
  int fd;
  int pipe[2];        // what was read here and not yet written to the other end
  size_t held;        // bytes in the pipe
  bool full;          // the pipe may have no room for more
  bool read_done;     // it has sent EOF
  bool write_done;    // the other end's EOF was forwarded to it
  bool connecting;
  uint32_t watched;
};
struct link {
  struct end ends[2];
  struct listener *listener;
  unsigned first, attempts;  // the offset of the first address that was tried, and the number of attempts
  struct link *next;  // among those to be freed
};

static struct listener *listeners;
static struct link *dead;

static void close_end(struct end *e) {
  if (e->fd >= 0) close(e->fd);
  for (int i = 0; i < 2; i++)
    if (e->pipe[i] >= 0) close(e->pipe[i]);
}

static void end_link(struct link *l) {
  if (l->ends[0].source.gone) return;
  for (int i = 0; i < 2; i++) {
    l->ends[i].source.gone = true;
    close_end(&l->ends[i]);
  }
  l->next = dead;
  dead = l;
}

// Updates the epoll mask: read while the pipe has space, write while the other end's pipe has data. With neither, the
// socket is removed from epoll, or its EPOLLHUP would be reported in a busy loop.
static void update_events(struct end *e) {
  uint32_t want = 0;
  if (e->connecting) want = EPOLLOUT;
  else {
    if (!e->read_done && !e->full && !e->other->connecting) want |= EPOLLIN;
    if (e->other->held > 0) want |= EPOLLOUT;
  }
  if (want == e->watched) return;
  if (want == 0) epoll_ctl(poller, EPOLL_CTL_DEL, e->fd, NULL);
  else if (e->watched == 0) watch(e->fd, want, &e->source);
  else rewatch(e->fd, want, &e->source);
  e->watched = want;
}

// Splices from this end to the other until it would block; false: the connection is broken.
static bool splice_data(struct end *from) {
  struct end *to = from->other;
  for (;;) {
    bool moved = false;
    if (!from->read_done && !from->full) {
      ssize_t n = splice(from->fd, NULL, from->pipe[1], NULL, CHUNK, SPLICE_F_MOVE | SPLICE_F_NONBLOCK);
      if (n > 0) from->held += n, moved = true;
      else if (n == 0) from->read_done = true;
      else if (errno == EAGAIN) from->full = from->held > 0;  // the socket is empty or the pipe full: there is no telling which
      else if (errno != EINTR) return false;
    }
    while (from->held > 0) {
      ssize_t n = splice(from->pipe[0], NULL, to->fd, NULL, from->held, SPLICE_F_MOVE | SPLICE_F_NONBLOCK);
      if (n > 0) from->held -= n, from->full = false, moved = true;
      else if (n < 0 && errno == EINTR) continue;
      else if (n < 0 && errno == EAGAIN) break;
      else return false;
    }
    if (from->read_done && from->held == 0 && !to->write_done) {
      to->write_done = true;
      shutdown(to->fd, SHUT_WR);  // the other may have gone meanwhile: then its end says so
    }
    if (!moved) return true;
  }
}

static void set_timeout(int fd, unsigned ms) { setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &ms, sizeof ms); }

// Starts to connect to the next address of the target; false: none is left.
static bool connect_next(struct link *l) {
  const struct target *t = &l->listener->target;
  struct end *e = &l->ends[1];
  bool is_range = t->count > 1;
  while (l->attempts < (is_range ? 2 * t->count : 1)) {
    if (e->fd >= 0) close(e->fd);
    e->watched = 0;
    e->fd = socket(t->name.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (e->fd < 0) return false;
    struct sockaddr_storage name = t->name;
    if (is_range) {
      uint32_t *low_bits = name.ss_family == AF_INET ? &((struct sockaddr_in *)&name)->sin_addr.s_addr
                                                     : &((struct sockaddr_in6 *)&name)->sin6_addr.s6_addr32[3];
      *low_bits = htonl(ntohl(*low_bits) + (l->first + l->attempts) % t->count);
      set_timeout(e->fd, l->attempts < t->count ? FIRST_PASS_MS : SECOND_PASS_MS);
    }
    l->attempts++;
    e->connecting = true;
    if (connect(e->fd, (struct sockaddr *)&name, t->size) == 0 || errno == EINPROGRESS) return true;
  }
  return false;
}

static void end_ready(struct source *s, uint32_t events) {
  struct end *e = (struct end *)s;
  struct link *l = e->link;
  if (e->connecting) {
    int why = 0;
    socklen_t size = sizeof why;
    if (getsockopt(e->fd, SOL_SOCKET, SO_ERROR, &why, &size) < 0 || why) return connect_next(l) ? update_events(e) : end_link(l);
    e->connecting = false;
    if (l->listener->target.count > 1) {
      set_timeout(e->fd, 0);
      l->listener->preferred = (l->first + l->attempts - 1) % l->listener->target.count;
    }
  } else if (events & EPOLLERR) return end_link(l);
  if (!e->other->connecting && (!splice_data(e) || !splice_data(e->other))) return end_link(l);
  // Both sides sent EOF, or one hung up and has no data buffered.
  if (e->write_done && e->other->write_done) return end_link(l);
  if ((events & EPOLLHUP) && e->read_done && e->held == 0) return end_link(l);
  update_events(e);
  update_events(e->other);
}

static bool open_end(struct link *l, int i, int fd) {
  struct end *e = &l->ends[i];
  *e = (struct end){{end_ready}, l, &l->ends[!i], fd, {-1, -1}};
  return pipe2(e->pipe, O_NONBLOCK | O_CLOEXEC) == 0;
}

static void open_link(struct listener *at, int fd) {
  struct link *l = malloc(sizeof *l);
  if (!l) die("malloc");
  *l = (struct link){.listener = at, .first = at->preferred};
  bool ok = open_end(l, 0, fd);
  ok = open_end(l, 1, -1) && ok;
  if (!ok || !connect_next(l)) {
    // Reset the client's connection immediately.
    struct linger reset = {1, 0};
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    close_end(&l->ends[0]);
    close_end(&l->ends[1]);
    free(l);
    return;
  }
  update_events(&l->ends[0]);
  update_events(&l->ends[1]);
}

static void listener_ready(struct source *s, uint32_t events) {
  (void)events;
  struct listener *l = (struct listener *)s;
  for (;;) {
    int fd = accept4(l->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0) {
      open_link(l, fd);
      continue;
    }
    if (errno == EMFILE || errno == ENFILE) {
      l->paused = true;
      rewatch(l->fd, 0, &l->source);
    } else if (errno != EAGAIN && errno != ECONNABORTED && errno != EINTR) die("accept");
    return;
  }
}

void tcp_serve(int fd, const struct target *t) {
  struct listener *l = malloc(sizeof *l);
  if (!l) die("malloc");
  *l = (struct listener){{listener_ready}, fd, false, *t, 0, listeners};
  listeners = l;
  watch(fd, EPOLLIN, &l->source);
}

// Frees the connections that were closed during the last batch of events.
void tcp_free_closed(void) {
  if (!dead) return;
  while (dead) {
    struct link *l = dead;
    dead = l->next;
    free(l);
  }
  for (struct listener *l = listeners; l; l = l->next)
    if (l->paused) {
      l->paused = false;
      rewatch(l->fd, EPOLLIN, &l->source);
    }
}
