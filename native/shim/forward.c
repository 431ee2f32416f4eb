// Forwards log lines to a log server, without blocking while the container runs. Unsent lines are buffered up to a
// limit, then dropped and counted; the count is sent as a line once the server accepts data again.
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "shim.h"

enum {
  CONNECT_MS = 5000,  // at the start the other side must answer within this
  RETRY_MS = 1000,    // default reconnect interval
  ACK_MS = 60000,     // without an acknowledgement for this long: reconnect and resend
  FLUSH_MS = 2000,    // how long the last lines are waited for when the container has ended
};

// The peer is a dedicated shoal-tls. The buffer is small, since data in flight is lost with the connection.
static int open_tls(struct forward *f) {
  int pair[2], few = 8192;
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) < 0) return -1;
  autofd theirs = pair[1], ours = pair[0];
  (void)setsockopt(ours, SOL_SOCKET, SO_SNDBUF, &few, sizeof few);
  if (fcntl(ours, F_SETFL, O_NONBLOCK) < 0 || !helper_start(f->tls, theirs)) return -1;
  f->connecting = true;
  return steal_fd(&ours);
}

static int open_socket(struct forward *f) {
  int type = f->stream ? SOCK_STREAM : SOCK_DGRAM;
  int fd = f->tls[0] ? open_tls(f) : socket(f->address.ss_family, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return -1;
  if (!f->tls[0] && RETRY(connect(fd, (struct sockaddr *)&f->address, f->address_len)) < 0) {
    if (errno != EINPROGRESS) {
      cleanup_fd(&fd);
      return -1;
    }
    f->connecting = true;
  }
  f->fd = fd;
  f->since = mono_ms();
  f->sent = 0;
  return 0;
}

static void drop_first(struct forward *f, size_t n) {
  for (size_t at = 0; at < n; f->lines--) {
    uint32_t length;
    memcpy(&length, f->waiting.p + at, sizeof length);
    at += sizeof length + length;
  }
  memmove(f->waiting.p, f->waiting.p + n, f->waiting.len - n);
  f->waiting.len -= n;
}

// After the last retry, buffered lines are dropped and counted; new lines are tried again.
static void on_connect_failure(struct forward *f) {
  f->retry_at = mono_ms() + f->retry_ms;
  if (!f->retries_max || ++f->failures < f->retries_max) return;
  f->failures = 0;
  f->lost += f->lines;
  f->lines = f->waiting.len = 0;
}

static void hang_up(struct forward *f) {
  cleanup_fd(&f->fd);
  f->connecting = false;
  f->unacked = 0;  // what was not acknowledged goes again
  f->responses.len = 0;
  on_connect_failure(f);
}

// shoal-tls says "+", or "-" and why not.
static int read_tls_status(struct forward *f) {
  ssize_t n = RETRY(read(f->fd, f->refusal, sizeof f->refusal - 1));
  f->connecting = false;
  if (n > 0 && f->refusal[0] == '+') return 1;
  f->refusal[n > 0 ? n : 0] = 0;
  return errno = ECONNREFUSED, -1;
}

// What it waits for; a connecting TLS's socket takes bytes already.
static short wanted(const struct forward *f) { return f->connecting && f->tls[0] ? POLLIN : POLLOUT; }

// 1: connected, 0: not yet, -1 with errno.
static int connected(struct forward *f, int wait_ms) {
  if (!f->connecting) return 1;
  struct pollfd p = {.fd = f->fd, .events = wanted(f)};
  if (RETRY(poll(&p, 1, wait_ms)) <= 0) return 0;
  if (f->tls[0]) return read_tls_status(f);
  int code = 0;
  socklen_t n = sizeof code;
  getsockopt(f->fd, SOL_SOCKET, SO_ERROR, &code, &n);
  if (code) return errno = code, -1;
  f->connecting = false;
  return 1;
}

static int parse_address(struct forward *f, const struct json *conf, struct err *e) {
  const char *network = j_gets(conf, "network"), *address = j_gets(conf, "address");
  if (!network || !address) return fail(e, EINVAL, "parse", "log.forward", "log.forward needs network and address");
  f->stream = !strcmp(network, "tcp") || !strcmp(network, "unix");
  f->udp = !strcmp(network, "udp");
  if (address[0] == '/') {
    struct sockaddr_un *u = (struct sockaddr_un *)&f->address;
    if (strlen(address) >= sizeof u->sun_path) return fail(e, ENAMETOOLONG, "parse", "log.forward.address", "%s is too long for a socket", address);
    u->sun_family = AF_UNIX;
    strcpy(u->sun_path, address);
    f->address_len = sizeof *u;
    return 0;
  }
  in_port_t port = htons((uint16_t)j_int(j_get(conf, "port"), 514));
  struct sockaddr_in *v4 = (struct sockaddr_in *)&f->address;
  struct sockaddr_in6 *v6 = (struct sockaddr_in6 *)&f->address;
  if (inet_pton(AF_INET, address, &v4->sin_addr) == 1) {
    v4->sin_family = AF_INET;
    v4->sin_port = port;
    f->address_len = sizeof *v4;
  } else if (inet_pton(AF_INET6, address, &v6->sin6_addr) == 1) {
    v6->sin6_family = AF_INET6;
    v6->sin6_port = port;
    f->address_len = sizeof *v6;
  } else return fail(e, EINVAL, "parse", "log.forward.address", "'%s' is neither an address nor a path", address);
  return 0;
}

static void parse_tls(struct forward *f, const struct json *conf) {
  const struct json *tls = j_get(conf, "tls");
  const char *program = j_gets(tls, "program"), *name = j_gets(tls, "name");
  if (!program || !name) return;
  size_t n = 0;
  f->tls[n++] = xstrdup(program);
  f->tls[n++] = xstrdup(j_gets(conf, "address"));
  f->tls[n++] = xasprintf("%d", (int)j_int(j_get(conf, "port"), 514));
  f->tls[n++] = xstrdup(name);
  J_EACH(v, j_get(tls, "arguments"))
    if (v->type == J_STR && n < sizeof f->tls / sizeof f->tls[0] - 1) f->tls[n++] = xstrdup(v->s);
}

int forward_open(struct forward *f, const struct json *conf, struct err *e) {
  *f = (struct forward){.fd = -1};
  if (!conf || conf->type == J_NULL) return 0;
  STAGE("log");
  const char *driver = j_gets(conf, "driver"), *format = j_gets(conf, "format"), *tag = j_gets(conf, "tag"), *host = j_gets(conf, "hostname");
  const char *const names[] = {[TO_SYSLOG] = "syslog", [TO_JOURNAL] = "journald", [TO_GELF] = "gelf", [TO_FLUENTD] = "fluentd"};
  size_t which = 0;
  while (which < sizeof names / sizeof *names && (!driver || strcmp(driver, names[which]))) which++;
  if (which == sizeof names / sizeof *names)
    return fail(e, EINVAL, "parse", "log.forward.driver", "the shim forwards to syslog, journald, gelf and fluentd, not '%s'", driver ? driver : "");
  f->driver = (enum forward_driver)which;
  const char *compression = j_gets(conf, "compression");
  f->compressed = compression && strcmp(compression, "none") != 0;
  f->gzip = compression && !strcmp(compression, "gzip");
  f->level = (int)j_int(j_get(conf, "compressionLevel"), 1);
  f->sub_second = j_bool(j_get(conf, "subSecond"), false);
  f->acknowledged = j_bool(j_get(conf, "acknowledged"), false);
  f->retry_ms = j_int(j_get(conf, "retryMs"), RETRY_MS);
  f->retries_max = (unsigned)j_int(j_get(conf, "retriesMax"), 0);
  f->started = (uint32_t)time(NULL);
  f->facility = (int)j_int(j_get(conf, "facility"), 3);
  f->keep = (size_t)j_int(j_get(conf, "bufferBytes"), 1 << 20);
  f->lines_max = (size_t)j_int(j_get(conf, "bufferLines"), 0);
  if (!f->lines_max) f->lines_max = SIZE_MAX;
  f->format = !format || !strcmp(format, "unix")  ? FORMAT_UNIX
              : !strcmp(format, "rfc3164")        ? FORMAT_3164
              : !strcmp(format, "rfc5424micro")   ? FORMAT_5424_MICRO
                                                  : FORMAT_5424;
  f->tag = xstrdup(tag ? tag : "");
  f->host = xstrdup(host ? host : "");
  J_EACH(v, j_get(conf, "fields")) if (v->type == J_STR) format_field(f, v->key, v->s, v->n);
  if (parse_address(f, conf, e) < 0) return -1;
  parse_tls(f, conf);
  const char *address = j_gets(conf, "address");
  int r = open_socket(f);
  // "unix" names a path: whether the server there takes streams or datagrams is found out.
  if (r < 0 && errno == EPROTOTYPE && f->stream && f->address.ss_family == AF_UNIX) {
    f->stream = false;
    r = open_socket(f);
  }
  bool later = j_bool(j_get(conf, "async"), false);
  int up = r < 0 ? -1 : connected(f, later ? 0 : CONNECT_MS);
  if (up < 0 && later) hang_up(f);
  if (up <= 0 && !later) {
    int code = up < 0 ? errno : ETIMEDOUT;
    const char *why = f->tls[0] && f->refusal[0] == '-' ? f->refusal + 1 : strerror(code);
    cleanup_fd(&f->fd);
    return fail(e, code, "connect", address, "failed to initialize logging driver: cannot reach %s at %s: %s", driver, address, why);
  }
  f->on = true;
  return 0;
}

void forward_queue(struct forward *f, const struct buf *m) {
  if (f->waiting.len + m->len + sizeof(uint32_t) > f->keep || f->lines >= f->lines_max) {
    f->lost++;
    return;
  }
  uint32_t n = (uint32_t)m->len;
  buf_add(&f->waiting, &n, sizeof n);
  buf_add(&f->waiting, m->p, m->len);
  f->lines++;
}

// {"ack": CHUNK} for each message, in the order of sending; the id stands at a message's end. False: the server has gone.
static bool read_acks(struct forward *f) {
  char b[512];
  ssize_t n;
  while ((n = recv(f->fd, b, sizeof b, MSG_DONTWAIT)) > 0) buf_add(&f->responses, b, (size_t)n);
  bool gone = n == 0;
  size_t acked = 0;
  while (acked < f->unacked) {
    uint32_t m;
    memcpy(&m, f->waiting.p + acked, sizeof m);
    const char *id = f->waiting.p + acked + sizeof m + m - CHUNK_ID;
    char *found = f->responses.len ? memmem(f->responses.p, f->responses.len, id, CHUNK_ID) : NULL;
    if (!found) break;
    size_t read = (size_t)(found - f->responses.p) + CHUNK_ID;
    memmove(f->responses.p, f->responses.p + read, f->responses.len - read);
    f->responses.len -= read;
    acked += sizeof m + m;
    f->since = mono_ms();
  }
  if (acked) drop_first(f, acked);
  f->unacked -= acked;
  return !gone && (!f->unacked || mono_ms() - f->since < ACK_MS);
}

// Sends what it can at once. A stream that broke in the middle of a line begins with that line again.
static void flush(struct forward *f) {
  if (f->acknowledged && f->fd >= 0 && !f->connecting && !read_acks(f)) hang_up(f);
  size_t at = f->unacked;
  while (at < f->waiting.len) {
    if (f->fd < 0 && (mono_ms() < f->retry_at || open_socket(f) < 0)) {
      if (f->fd < 0 && mono_ms() >= f->retry_at) on_connect_failure(f);
      break;
    }
    int up = connected(f, 0);
    if (up < 0 || (up == 0 && mono_ms() - f->since > CONNECT_MS)) {
      hang_up(f);
      break;
    }
    char c;
    if (up == 0) break;
    f->failures = 0;
    // A peer that has closed would swallow one line more.
    if (f->stream && recv(f->fd, &c, 1, MSG_PEEK | MSG_DONTWAIT) == 0) {
      hang_up(f);
      at = 0;
      break;
    }
    uint32_t n;
    memcpy(&n, f->waiting.p + at, sizeof n);
    const char *m = f->waiting.p + at + sizeof n;
    ssize_t w = RETRY(send(f->fd, m + f->sent, n - f->sent, MSG_NOSIGNAL | MSG_DONTWAIT));
    if (w < 0) {
      if (errno == EAGAIN || errno == EWOULDBLOCK || errno == ENOBUFS) break;
      if (errno == EMSGSIZE || f->udp) {  // too large; or nobody listens, which datagrams do not mind
        if (errno == EMSGSIZE) f->lost++;
        at += sizeof n + n;
        continue;
      }
      hang_up(f);
      break;
    }
    if (f->stream && f->sent + (size_t)w < n) {
      f->sent += (size_t)w;
      break;
    }
    f->sent = 0;
    at += sizeof n + n;
    if (f->acknowledged) f->unacked = at;
  }
  if (at && !f->acknowledged && at <= f->waiting.len) drop_first(f, at);
  if (!f->waiting.len) buf_free(&f->waiting);
}

static void report_lost(struct forward *f) {
  if (!f->lost) return;
  autofree char *note = xasprintf("shoal-shim: %llu lines of log were lost: the log server did not accept them", (unsigned long long)f->lost);
  f->lost = 0;
  format_message(f, severity_of(1), note, strlen(note), false);
}

void forward_line(struct forward *f, int stream, const char *text, size_t n) {
  if (!f->on) return;
  bool partial = !n || text[n - 1] != '\n';
  if (f->lost && f->waiting.len < f->keep / 2 && f->lines <= f->lines_max / 2) {
    report_lost(f);
    flush(f);
  }
  format_message(f, severity_of(stream), text, partial ? n : n - 1, partial);
  flush(f);
}

void forward_retry(struct forward *f) {
  if (f->on && f->waiting.len) flush(f);
}

void forward_finish(struct forward *f) {
  int64_t until = mono_ms() + FLUSH_MS;
  f->retry_at = 0;
  while (f->on && (f->waiting.len || f->lost) && mono_ms() < until) {
    if (!f->waiting.len) report_lost(f);
    flush(f);
    if (f->waiting.len) {
      struct pollfd p = {.fd = f->fd, .events = f->unacked == f->waiting.len ? POLLIN : wanted(f)};
      (void)poll(&p, f->fd >= 0, 50);
    }
  }
  cleanup_fd(&f->fd);
  f->on = false;
}
