// The containers' DNS sockets. The socket identifies the container, and answers depend on its networks.
#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "resolver.h"

enum { READS_PER_EVENT = 64, CONNECTIONS_MAX = 32, IDLE_MS = 10000, RECORDS_MAX = 4096 };
// Limits on unread responses to a TCP client. Above the first, reading pauses; above the second, which only responses
// to earlier forwarded queries can reach, the connection is closed.
enum { WAITING_MAX = 128 << 10, WAITING_END = 1 << 20 };

// A TCP client, which may pipeline queries.
struct connection {
  struct source source;
  struct connection *next;
  struct sandbox *sandbox;
  int fd;
  int64_t used_ms;
  size_t have, waiting;
  uint8_t in[MESSAGE_MAX + 2], *out;  // out: what the socket did not take yet
};

struct sandbox *sandboxes;
static struct sandbox *closed_sandboxes;
static struct connection *dead_connections;

// ---- answers

static uint64_t xorshift(void) {
  static uint64_t x;
  while (!x)
    if (getrandom(&x, sizeof x, 0) != sizeof x) x = 0;
  x ^= x << 13, x ^= x >> 7, x ^= x << 17;
  return x;
}

static const struct entry *named(const struct network *n, const struct membership *m, const char *name, const char *stack) {
  for (const struct alias *a = m->aliases; a; a = a->next)
    if (!strcmp(a->own, name)) return map_find(&n->names, a->theirs);
  if (!stack) return map_find(&n->names, name);
  char key[2 * NAME_SIZE];
  return snprintf(key, sizeof key, "%s@%s", name, stack) < (int)sizeof key ? map_find(&n->names, key) : NULL;
}

// "web", or "web.NETWORK". With `stack`, only among the names of that stack.
static const struct entry *lookup(const struct network *n, const struct membership *m, const char *name, const char *stack) {
  const struct entry *e = named(n, m, name, stack);
  size_t whole = strlen(name), tail = strlen(n->title);
  if (e || whole <= tail + 1 || name[whole - tail - 1] != '.' || strcasecmp(name + whole - tail, n->title)) return e;
  char first[NAME_SIZE];
  memcpy(first, name, whole - tail - 1);
  first[whole - tail - 1] = 0;
  return named(n, m, first, stack);
}

// The container's stack if it has this name on one of the container's networks, else NULL.
static const char *stack_with(const struct sandbox *b, const char *name) {
  for (const struct membership *m = b->stack ? b->memberships : NULL; m; m = m->next) {
    const struct network *n = network_find(m->network);
    if (n && lookup(n, m, name, b->stack)) return b->stack;
  }
  return NULL;
}

// "7.0.0.10.in-addr.arpa", or 32 nibbles before "ip6.arpa" (RFC 3596), as the key of the address.
static bool reversed(const char *name, char key[33]) {
  unsigned b[4];
  int end = 0;
  if (sscanf(name, "%3u.%3u.%3u.%3u.in-addr.arpa%n", &b[3], &b[2], &b[1], &b[0], &end) == 4 && end && !name[end])
    return sprintf(key, "%02x%02x%02x%02x", b[0] & 255, b[1] & 255, b[2] & 255, b[3] & 255) == 8;
  if (strlen(name) != 72 || strcmp(name + 64, "ip6.arpa")) return false;
  for (int i = 0; i < 32; i++) key[31 - i] = name[2 * i];
  key[32] = 0;
  return strspn(key, "0123456789abcdef") == 32;
}

// False: no name of ours, ask others. The first network that knows it decides. Several addresses come in a random order.
static bool answer_ours(const struct sandbox *b, const struct query *q, size_t limit, uint8_t *out, size_t *size) {
  static struct record records[RECORDS_MAX];
  char key[33];
  bool asks_name = q->type == TYPE_PTR;
  if (q->class != 1 || (asks_name && !reversed(q->name, key))) return false;
  const char *stack = asks_name ? NULL : stack_with(b, q->name);
  for (const struct membership *m = b->memberships; m; m = m->next) {
    const struct network *n = network_find(m->network);
    const struct entry *e = !n ? NULL : asks_name ? map_find(&n->pointers, key) : lookup(n, m, q->name, stack);
    if (!e) continue;
    if (asks_name) {
      char text[2 * NAME_SIZE];
      uint8_t data[NAME_SIZE];
      snprintf(text, sizeof text, "%s.%s", e->text ? e->text : "", n->title);
      struct record r = {TYPE_PTR, name_write(text, data), data};
      *size = query_answer(q, RCODE_OK, &r, 1, options.ttl, limit, out);
      return true;
    }
    size_t count = 0;
    for (unsigned i = 0; i < e->count && count < RECORDS_MAX; i++) {
      const struct address *a = &e->addresses[i];
      uint16_t type = a->size == 4 ? TYPE_A : TYPE_AAAA;
      if (q->type == type || q->type == TYPE_ANY) records[count++] = (struct record){type, a->size, a->bytes};
    }
    for (size_t i = count; i > 1; i--) {
      size_t k = xorshift() % i;
      struct record r = records[i - 1];
      records[i - 1] = records[k];
      records[k] = r;
    }
    // A name of ours has no other records: an empty answer keeps the client from asking the outside.
    *size = query_answer(q, RCODE_OK, records, count, options.ttl, limit, out);
    return true;
  }
  return false;
}

static void serve(const struct client *c, const uint8_t *m, size_t size) {
  static uint8_t out[MESSAGE_MAX];
  struct query q;
  size_t n;
  if (!query_parse(m, size, &q)) return;
  size_t limit = c->connection ? MESSAGE_MAX : q.udp_size;
  if (answer_ours(c->sandbox, &q, limit, out, &n)) reply(c, out, n);
  else if (c->sandbox->outside == INSIDE) reply(c, out, query_answer(&q, RCODE_NO_NAME, NULL, 0, 0, limit, out));
  else if (c->sandbox->pending >= options.limit) reply(c, out, query_answer(&q, RCODE_REFUSED, NULL, 0, 0, limit, out));
  else forward(c, &q, m, size);
}

// ---- UDP

static void udp_ready(struct source *s, uint32_t events) {
  (void)events;
  static uint8_t m[MESSAGE_MAX];
  struct port *p = (struct port *)s;
  for (int i = 0; i < READS_PER_EVENT && !s->gone; i++) {
    struct client c = {p->sandbox, NULL, {0}};
    socklen_t size = sizeof c.from;
    ssize_t n = recvfrom(p->fd, m, sizeof m, 0, (struct sockaddr *)&c.from, &size);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return;
    serve(&c, m, n);
  }
}

// ---- TCP

static void connection_end(struct connection *c) {
  if (c->source.gone) return;
  struct connection **at = &c->sandbox->connections;
  while (*at != c) at = &(*at)->next;
  *at = c->next;
  c->sandbox->connection_count--;
  queries_cancel(c->sandbox, c);
  close(c->fd);
  c->source.gone = true;
  c->next = dead_connections;
  dead_connections = c;
}

static void send_waiting(struct connection *c) {
  while (c->waiting > 0) {
    ssize_t n = write(c->fd, c->out, c->waiting);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN) break;
    if (n < 0) return connection_end(c);
    memmove(c->out, c->out + n, c->waiting -= n);
  }
  rewatch(c->fd, (c->waiting ? EPOLLOUT : 0) | (c->waiting <= WAITING_MAX ? EPOLLIN : 0), &c->source);
}

static void answer_all(struct connection *c) {
  size_t at = 0;
  while (!c->source.gone && c->waiting <= WAITING_MAX && c->have - at >= 2) {
    size_t size = (size_t)(c->in[at] << 8 | c->in[at + 1]) + 2;
    if (c->have - at < size) break;
    serve(&(struct client){c->sandbox, c, {0}}, c->in + at + 2, size - 2);
    at += size;
  }
  memmove(c->in, c->in + at, c->have -= at);
}

static void connection_ready(struct source *s, uint32_t events) {
  struct connection *c = (struct connection *)s;
  if (events & EPOLLOUT) {
    c->used_ms = now_ms();
    send_waiting(c);
  }
  if (!s->gone && events & ~EPOLLOUT) {
    ssize_t n = read(c->fd, c->in + c->have, sizeof c->in - c->have);
    if (n < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (n <= 0) return connection_end(c);
    c->have += n;
    c->used_ms = now_ms();
  }
  if (!s->gone) answer_all(c);
}

static void tcp_ready(struct source *s, uint32_t events) {
  (void)events;
  struct port *p = (struct port *)s;
  int fd = accept4(p->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
  if (fd < 0) return;
  if (p->sandbox->connection_count >= CONNECTIONS_MAX) {
    close(fd);
    return;
  }
  struct connection *c = check_alloc(calloc(1, sizeof *c));
  *c = (struct connection){{connection_ready}, p->sandbox->connections, p->sandbox, fd, now_ms()};
  p->sandbox->connections = c;
  p->sandbox->connection_count++;
  watch(fd, EPOLLIN, &c->source);
}

void reply(const struct client *to, const uint8_t *m, size_t size) {
  struct connection *c = to->connection;
  if (!c) {
    sendto(to->sandbox->udp.fd, m, size, 0, (struct sockaddr *)&to->from, sizeof to->from);  // may be lost, as any datagram
    return;
  }
  c->out = check_alloc(realloc(c->out, c->waiting + size + 2));
  c->out[c->waiting] = size >> 8;
  c->out[c->waiting + 1] = size & 255;
  memcpy(c->out + c->waiting + 2, m, size);
  c->waiting += size + 2;
  if (c->waiting > WAITING_END) connection_end(c);
  else send_waiting(c);
}

int64_t connections_expire(int64_t now) {
  int64_t next = INT64_MAX;
  for (struct sandbox *b = sandboxes; b; b = b->next)
    for (struct connection *c = b->connections, *after; c; c = after) {
      after = c->next;
      if (c->used_ms + IDLE_MS <= now) connection_end(c);
      else if (c->used_ms + IDLE_MS < next) next = c->used_ms + IDLE_MS;
    }
  return next;
}

// ---- containers

struct sandbox *sandbox_find(const char *id) {
  for (struct sandbox *b = sandboxes; b; b = b->next)
    if (!strcmp(b->id, id)) return b;
  return NULL;
}

static void memberships_free(struct sandbox *b) {
  while (b->memberships) {
    struct membership *m = b->memberships;
    b->memberships = m->next;
    while (m->aliases) {
      struct alias *a = m->aliases;
      m->aliases = a->next;
      free(a->own);
      free(a->theirs);
      free(a);
    }
    free(m->network);
    free(m);
  }
  free(b->stack);
  b->stack = NULL;
  free(b->servers);
  b->servers = NULL;
  b->server_count = 0;
  b->outside = INSIDE;
}

struct sandbox *sandbox_create(const char *id) {
  struct sandbox *b = sandbox_find(id);
  if (b) {
    memberships_free(b);
    return b;
  }
  b = check_alloc(calloc(1, sizeof *b));
  b->id = check_alloc(strdup(id));
  b->udp.fd = b->tcp.fd = b->home[0].fd = b->home[1].fd = -1;
  b->next = sandboxes;
  return sandboxes = b;
}

void sandbox_open(struct sandbox *b, const int fds[4]) {
  void (*const ready[4])(struct source *, uint32_t) = {udp_ready, tcp_ready, home_ready, home_ready};
  struct port *ports[4] = {&b->udp, &b->tcp, &b->home[0], &b->home[1]};
  for (int i = 0; i < 4; i++) {
    if (fds[i] < 0) continue;
    if (ports[i]->fd >= 0) close(ports[i]->fd);
    *ports[i] = (struct port){{ready[i]}, b, fds[i]};
    watch(fds[i], EPOLLIN, &ports[i]->source);
  }
}

void sandbox_drop(struct sandbox *b) {
  struct sandbox **at = &sandboxes;
  while (*at != b) at = &(*at)->next;
  *at = b->next;
  while (b->connections) connection_end(b->connections);
  queries_cancel(b, NULL);
  memberships_free(b);
  struct port *ports[4] = {&b->udp, &b->tcp, &b->home[0], &b->home[1]};
  for (int i = 0; i < 4; i++) {
    if (ports[i]->fd >= 0) close(ports[i]->fd);
    ports[i]->source.gone = true;
  }
  b->next = closed_sandboxes;
  closed_sandboxes = b;
}

// Frees what was closed during the last batch of events.
void serve_free_closed(void) {
  while (dead_connections) {
    struct connection *c = dead_connections;
    dead_connections = c->next;
    free(c->out);
    free(c);
  }
  while (closed_sandboxes) {
    struct sandbox *b = closed_sandboxes;
    closed_sandboxes = b->next;
    free(b->id);
    free(b);
  }
}
