// UDP: a session for each client, with a socket of its own to the target, until nothing has come either way for a while.
#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "relay.h"

enum { IDLE_MS = 90000, MAX_SESSIONS = 4096, BUCKETS = 1024, MAX_DATAGRAM = 65536, READS_PER_EVENT = 64 };

struct port {
  struct source source;
  int fd;
  struct target target;
};
// The two ends of a client's datagrams. Unused bytes are zero, so that flows can be hashed and compared as bytes.
struct flow {
  struct sockaddr_storage client;
  socklen_t client_size;
  // The host address that the client sent to. Replies must come from it, or a connected client discards them.
  union {
    struct in_pktinfo v4;
    struct in6_pktinfo v6;
  } local;
};
union control {
  struct cmsghdr align;
  char bytes[CMSG_SPACE(sizeof(struct in6_pktinfo))];
};
struct session {
  struct source source;
  struct port *port;
  int fd;
  struct flow flow;
  int64_t used_ms;
  struct session *newer, *older;  // by last use
  struct session *in_bucket;
};

static struct session *buckets[BUCKETS];
static struct session *newest, *oldest;
static struct session *ended;  // freed after the round, by in_bucket
static unsigned count;
static char datagram[MAX_DATAGRAM];

static unsigned bucket_of(const struct port *p, const struct flow *f) {
  unsigned h = 2166136261u ^ (unsigned)p->fd;
  for (socklen_t i = 0; i < f->client_size; i++) h = (h ^ ((const unsigned char *)&f->client)[i]) * 16777619u;
  return h % BUCKETS;
}

static void unlink_use(struct session *s) {
  *(s->newer ? &s->newer->older : &newest) = s->older;
  *(s->older ? &s->older->newer : &oldest) = s->newer;
}

static void link_use(struct session *s) {
  s->newer = NULL;
  s->older = newest;
  *(newest ? &newest->newer : &oldest) = s;
  newest = s;
  s->used_ms = now_ms();
}

static void end_session(struct session *s) {
  struct session **at = &buckets[bucket_of(s->port, &s->flow)];
  while (*at != s) at = &(*at)->in_bucket;
  *at = s->in_bucket;
  unlink_use(s);
  close(s->fd);
  s->source.gone = true;
  s->in_bucket = ended;
  ended = s;
  count--;
}

// Reads a datagram into `datagram`; returns its size, or -1 with errno.
static ssize_t receive_datagram(int fd, struct flow *f) {
  memset(f, 0, sizeof *f);
  union control control;
  struct iovec data = {datagram, sizeof datagram};
  struct msghdr m = {.msg_name = &f->client, .msg_namelen = sizeof f->client, .msg_iov = &data, .msg_iovlen = 1,
                     .msg_control = &control, .msg_controllen = sizeof control};
  ssize_t n = recvmsg(fd, &m, 0);
  if (n < 0) return n;
  f->client_size = m.msg_namelen;
  // The interface is left to the routing table, except for link-local addresses. Nothing can be sent from a multicast address.
  for (struct cmsghdr *c = CMSG_FIRSTHDR(&m); c; c = CMSG_NXTHDR(&m, c)) {
    if (c->cmsg_level == IPPROTO_IP && c->cmsg_type == IP_PKTINFO) {
      struct in_pktinfo info;
      memcpy(&info, CMSG_DATA(c), sizeof info);
      // ipi_spec_dst is zero if the datagram was queued before the option was set.
      f->local.v4.ipi_spec_dst = info.ipi_spec_dst.s_addr ? info.ipi_spec_dst : info.ipi_addr;
    } else if (c->cmsg_level == IPPROTO_IPV6 && c->cmsg_type == IPV6_PKTINFO) {
      struct in6_pktinfo info;
      memcpy(&info, CMSG_DATA(c), sizeof info);
      if (!IN6_IS_ADDR_MULTICAST(&info.ipi6_addr)) f->local.v6.ipi6_addr = info.ipi6_addr;
      if (IN6_IS_ADDR_LINKLOCAL(&info.ipi6_addr)) f->local.v6.ipi6_ifindex = info.ipi6_ifindex;
    }
  }
  return n;
}

// Sends `size` bytes of `datagram` to the client. They may be lost, as any datagram.
static void send_reply(struct session *s, size_t size) {
  bool v6 = s->flow.client.ss_family == AF_INET6;
  size_t info_size = v6 ? sizeof s->flow.local.v6 : sizeof s->flow.local.v4;
  union control control;
  memset(&control, 0, sizeof control);
  struct iovec data = {datagram, size};
  struct msghdr m = {.msg_name = &s->flow.client, .msg_namelen = s->flow.client_size, .msg_iov = &data, .msg_iovlen = 1,
                     .msg_control = &control, .msg_controllen = CMSG_SPACE(info_size)};
  struct cmsghdr *c = CMSG_FIRSTHDR(&m);
  c->cmsg_level = v6 ? IPPROTO_IPV6 : IPPROTO_IP;
  c->cmsg_type = v6 ? IPV6_PKTINFO : IP_PKTINFO;
  c->cmsg_len = CMSG_LEN(info_size);
  memcpy(CMSG_DATA(c), &s->flow.local, info_size);
  sendmsg(s->port->fd, &m, 0);
}

// From the target back to the client.
static void session_ready(struct source *source, uint32_t events) {
  (void)events;
  struct session *s = (struct session *)source;
  for (int i = 0; i < READS_PER_EVENT; i++) {
    ssize_t n = recv(s->fd, datagram, sizeof datagram, 0);
    if (n < 0) {
      // ECONNREFUSED: nobody listens there yet; the client finds out as with any lost datagram.
      if (errno == EINTR || errno == ECONNREFUSED) continue;
      return;
    }
    send_reply(s, n);
    unlink_use(s);
    link_use(s);
  }
}

static struct session *session_of(struct port *p, const struct flow *f) {
  unsigned b = bucket_of(p, f);
  for (struct session *s = buckets[b]; s; s = s->in_bucket)
    if (s->port == p && !memcmp(&s->flow, f, sizeof *f)) return s;
  if (count == MAX_SESSIONS) end_session(oldest);
  int fd = socket(p->target.name.ss_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) return NULL;
  if (connect(fd, (struct sockaddr *)&p->target.name, p->target.size) < 0) {
    close(fd);
    return NULL;
  }
  struct session *s = calloc(1, sizeof *s);
  if (!s) die("calloc");
  s->source.ready = session_ready;
  s->port = p;
  s->fd = fd;
  memcpy(&s->flow, f, sizeof *f);
  s->in_bucket = buckets[b];
  buckets[b] = s;
  count++;
  link_use(s);
  watch(fd, EPOLLIN, &s->source);
  return s;
}

static void port_ready(struct source *source, uint32_t events) {
  (void)events;
  struct port *p = (struct port *)source;
  for (int i = 0; i < READS_PER_EVENT; i++) {
    struct flow flow;
    ssize_t n = receive_datagram(p->fd, &flow);
    if (n < 0) {
      if (errno == EINTR) continue;
      return;
    }
    struct session *s = session_of(p, &flow);
    if (!s) continue;  // as a lost datagram
    send(s->fd, datagram, n, 0);
    unlink_use(s);
    link_use(s);
  }
}

void udp_serve(int fd, const struct target *t) {
  int family, on = 1;
  socklen_t size = sizeof family;
  if (getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &family, &size) < 0) die("getsockopt SO_DOMAIN");
  bool v6 = family == AF_INET6;
  if (setsockopt(fd, v6 ? IPPROTO_IPV6 : IPPROTO_IP, v6 ? IPV6_RECVPKTINFO : IP_PKTINFO, &on, sizeof on) < 0) die("setsockopt PKTINFO");
  struct port *p = malloc(sizeof *p);
  if (!p) die("malloc");
  *p = (struct port){{port_ready}, fd, *t};
  watch(fd, EPOLLIN, &p->source);
}

int udp_timeout_ms(void) {
  if (!oldest) return -1;
  int64_t left = oldest->used_ms + IDLE_MS - now_ms();
  return left < 0 ? 0 : (int)left + 1;
}

void udp_expire(void) {
  int64_t before = now_ms() - IDLE_MS;
  while (oldest && oldest->used_ms <= before) end_session(oldest);
  while (ended) {
    struct session *s = ended;
    ended = s->in_bucket;
    free(s);
  }
}
