// Forwards external queries to upstream servers in order. The next one is tried when a server refuses, fails, is
// unreachable or times out; a late response is still accepted.
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "resolver.h"

// Stub resolvers retry or give up after 5 s (resolv.conf(5)). A datagram is retransmitted after one second.
enum { QUERY_TIMEOUT_MAX_MS = 4500, RETRANSMIT_MS = 1000 };

// One request to an upstream server.
struct upstream_request {
  struct source source;
  struct upstream_request *next;
  struct pending_query *pending_query;
  struct server server;
  int fd;  // -1: through the container's own socket
  bool by_tcp, is_late, is_retransmitted, is_tcp_retried, connecting;
  int64_t asked_ms;
  size_t have;
  uint8_t id[2], *in;  // in: what came by TCP
};
struct pending_query {
  struct pending_query *next;
  struct client client;
  struct server servers[SERVERS_MAX];
  unsigned count, asked, open;
  int64_t until_ms;
  struct upstream_request *requests;
  uint8_t *refusal, id[2];  // id: the client's; `message` has that of the last upstream request
  size_t refusal_size, size;
  uint8_t message[];
};

struct options options = {.ttl = 2, .limit = 128, .timeout_ms = 2000, .port = 53, .conf = "/etc/resolv.conf"};
static struct pending_query *pending_queries;
static struct upstream_request *dead;
// ---- one query

static void request_end(struct upstream_request *i) {
  if (i->source.gone) return;
  struct upstream_request **at = &i->pending_query->requests;
  while (*at != i) at = &(*at)->next;
  *at = i->next;
  if (i->fd >= 0) close(i->fd);
  i->source.gone = true;
  i->next = dead;
  dead = i;
}

static void pending_free(struct pending_query *q) {
  struct pending_query **at = &pending_queries;
  while (*at != q) at = &(*at)->next;
  *at = q->next;
  while (q->requests) request_end(q->requests);
  q->client.sandbox->pending--;
  free(q->refusal);
  free(q);
}

// `m` NULL: replies with the first refusal, else with SERVFAIL.
static void finish(struct pending_query *q, uint8_t *m, size_t size) {
  static uint8_t failure[512 + NAME_SIZE];
  struct query asked;
  if (!m) m = q->refusal, size = q->refusal_size;
  memcpy(q->message, q->id, 2);
  if (m) memcpy(m, q->id, 2);
  else if (query_parse(q->message, q->size, &asked)) {
    m = failure;
    size = query_answer(&asked, RCODE_FAILED, NULL, 0, 0, sizeof failure, failure);
  }
  struct client c = q->client;
  uint8_t *kept = m == q->refusal ? q->refusal : NULL;
  if (kept) q->refusal = NULL;
  pending_free(q);  // before the reply, which may end the connection
  if (m) reply(&c, m, size);
  free(kept);
}

static void request_ready(struct source *s, uint32_t events);

static void send_udp(struct upstream_request *i) {
  struct pending_query *q = i->pending_query;
  memcpy(q->message, i->id, 2);
  int fd = i->fd >= 0 ? i->fd : q->client.sandbox->home[i->server.at.ss_family == AF_INET6].fd;
  if (i->fd >= 0) send(fd, q->message, q->size, 0);  // lost: it is sent again
  else sendto(fd, q->message, q->size, 0, (struct sockaddr *)&i->server.at, i->server.size);
}

// False: the server cannot be asked.
static bool send_request(struct pending_query *q, const struct server *server, bool by_tcp) {
  struct upstream_request *i = check_alloc(calloc(1, sizeof *i));
  *i = (struct upstream_request){{request_ready}, q->requests, q, *server, -1, by_tcp && !server->home, .asked_ms = now_ms()};
  if (getrandom(i->id, 2, 0) != 2) die("getrandom");
  if (!server->home) {
    i->fd = socket(server->at.ss_family, (i->by_tcp ? SOCK_STREAM : SOCK_DGRAM) | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (i->fd < 0 || (connect(i->fd, (struct sockaddr *)&server->at, server->size) < 0 && errno != EINPROGRESS)) {
      if (i->fd >= 0) close(i->fd);
      free(i);
      return false;
    }
    i->connecting = i->by_tcp;
    watch(i->fd, i->by_tcp ? EPOLLOUT : EPOLLIN, &i->source);
  } else if (q->client.sandbox->home[server->at.ss_family == AF_INET6].fd < 0) {
    free(i);
    return false;
  }
  q->requests = i;
  q->open++;
  if (!i->by_tcp) send_udp(i);
  return true;
}

// Tries the next server. If none is left and no request is in flight, the query fails and is freed.
static void try_next_server(struct pending_query *q) {
  while (q->asked < q->count)
    if (send_request(q, &q->servers[q->asked++], q->client.connection != NULL)) return;
  if (q->open == 0) finish(q, NULL, 0);
}

// `m` NULL: the server cannot be reached.
static void request_done(struct upstream_request *i, uint8_t *m, size_t size) {
  struct pending_query *q = i->pending_query;
  if (m) server_note(&i->server, false);
  // The container's socket has no TCP. The next server may have the whole answer for a client that has.
  bool is_partial = m && (m[2] & 2) && i->server.home && q->client.connection;
  if (m && !is_partial && answer_is_final(m)) return finish(q, m, size);
  if (m && !q->refusal) {
    q->refusal = check_alloc(malloc(size));
    memcpy(q->refusal, m, q->refusal_size = size);
  }
  bool was_late = i->is_late;  // then the next one was asked already
  request_end(i);
  q->open--;
  if (!was_late || q->open == 0) try_next_server(q);
}

// False: not a response to this request. A forged or malformed one may have displaced the real one, so it is retried
// over TCP.
static bool handle_response(struct upstream_request *i, uint8_t *m, size_t size) {
  struct pending_query *q = i->pending_query;
  memcpy(q->message, i->id, 2);
  if (answer_matches(m, size, q->message, q->size) && answer_is_valid(m, size)) {
    request_done(i, m, size);
    return true;
  }
  if (!i->by_tcp && !i->server.home && !i->is_tcp_retried) {
    i->is_tcp_retried = true;
    send_request(q, &i->server, true);
  }
  return false;
}

static void tcp_ready(struct upstream_request *i) {
  if (i->connecting) {
    static uint8_t framed[MESSAGE_MAX + 2];
    struct pending_query *q = i->pending_query;
    framed[0] = q->size >> 8, framed[1] = q->size & 255;
    memcpy(framed + 2, q->message, q->size);
    memcpy(framed + 2, i->id, 2);
    // A new connection's send buffer fits any query.
    if (send(i->fd, framed, q->size + 2, 0) != (ssize_t)q->size + 2) return request_done(i, NULL, 0);
    i->connecting = false;
    i->in = check_alloc(malloc(MESSAGE_MAX + 2));
    return rewatch(i->fd, EPOLLIN, &i->source);
  }
  ssize_t n = read(i->fd, i->in + i->have, MESSAGE_MAX + 2 - i->have);
  if (n < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (n <= 0) return request_done(i, NULL, 0);
  i->have += n;
  size_t size = i->have < 2 ? MESSAGE_MAX : (size_t)(i->in[0] << 8 | i->in[1]);
  if (i->have >= size + 2 && !handle_response(i, i->in + 2, size)) request_done(i, NULL, 0);
}

static void request_ready(struct source *s, uint32_t events) {
  (void)events;
  static uint8_t m[MESSAGE_MAX];
  struct upstream_request *i = (struct upstream_request *)s;
  if (i->by_tcp) return tcp_ready(i);
  while (!s->gone) {
    ssize_t n = recv(i->fd, m, sizeof m, 0);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN) return;
    if (n < 0) return request_done(i, NULL, 0);  // refused, or no route
    handle_response(i, m, n);
  }
}

// Responses from servers inside the container, for any of its queries.
void home_ready(struct source *s, uint32_t events) {
  (void)events;
  static uint8_t m[MESSAGE_MAX];
  struct port *p = (struct port *)s;
  struct sockaddr_storage from;
  socklen_t size = sizeof from;
  ssize_t n;
  while (!s->gone && (n = recvfrom(p->fd, m, sizeof m, 0, (struct sockaddr *)&from, &size)) >= 0) {
    for (struct pending_query *q = pending_queries, *next; q; q = next) {
      next = q->next;
      struct upstream_request *i = q->client.sandbox == p->sandbox ? q->requests : NULL;
      while (i && !(i->server.home && i->server.size == size && !memcmp(i->id, m, 2))) i = i->next;
      if (i && n >= 2 && handle_response(i, m, n)) break;
    }
    size = sizeof from;
  }
}

// ---- all queries

void forward(const struct client *c, const struct query *asked, const uint8_t *m, size_t size) {
  unsigned count;
  const struct server *servers = c->sandbox->servers;
  if (c->sandbox->outside == HOST_SERVERS) servers = host_servers(&count);
  else count = c->sandbox->server_count;
  if (count > SERVERS_MAX) count = SERVERS_MAX;
  if (count == 0) {
    // Without upstream servers the right response is SERVFAIL, not NXDOMAIN.
    uint8_t failure[512 + NAME_SIZE];
    return reply(c, failure, query_answer(asked, RCODE_FAILED, NULL, 0, 0, sizeof failure, failure));
  }
  struct pending_query *q = check_alloc(calloc(1, sizeof *q + size));
  int64_t now = now_ms(), most = (int64_t)options.timeout_ms * (count + 1);
  *q = (struct pending_query){.next = pending_queries, .client = *c, .until_ms = now + (most < QUERY_TIMEOUT_MAX_MS ? most : QUERY_TIMEOUT_MAX_MS)};
  for (int last = 0; last < 2; last++)
    for (unsigned i = 0; i < count; i++)
      if (server_was_silent(&servers[i], now) == last) q->servers[q->count++] = servers[i];
  memcpy(q->id, m, 2);
  memcpy(q->message, m, q->size = size);
  pending_queries = q;
  c->sandbox->pending++;
  try_next_server(q);
}

void queries_cancel(struct sandbox *b, struct connection *c) {
  for (struct pending_query *q = pending_queries, *next; q; q = next) {
    next = q->next;
    if (q->client.sandbox == b && (!c || q->client.connection == c)) pending_free(q);
  }
}

// Runs the timers of one request: retransmit, then the next server. True if the query may have been freed.
static bool run_timers(struct upstream_request *i, int64_t now, int64_t *next) {
  int64_t again = i->asked_ms + RETRANSMIT_MS, late = i->asked_ms + options.timeout_ms;
  if (!i->is_retransmitted && !i->by_tcp && again <= now) {
    i->is_retransmitted = true;
    send_udp(i);
  }
  if (!i->is_late && late <= now) {
    i->is_late = true;
    server_note(&i->server, true);
    struct pending_query *q = i->pending_query;
    if (q->asked < q->count) {
      try_next_server(q);
      return true;
    }
  }
  if (!i->is_retransmitted && !i->by_tcp && again < *next) *next = again;
  if (!i->is_late && late < *next) *next = late;
  return false;
}

int64_t queries_expire(int64_t now) {
  int64_t soonest = INT64_MAX;
  for (struct pending_query *q = pending_queries, *next; q; q = next) {
    next = q->next;
    if (q->until_ms <= now) {
      finish(q, NULL, 0);
      // A reply may close a connection, and free other queries with it.
      return now;
    }
    if (q->until_ms < soonest) soonest = q->until_ms;
    for (struct upstream_request *i = q->requests; i; i = i->next)
      if (run_timers(i, now, &soonest)) return now;
  }
  return soonest;
}

void forward_free_closed(void) {
  while (dead) {
    struct upstream_request *i = dead;
    dead = i->next;
    free(i->in);
    free(i);
  }
}
