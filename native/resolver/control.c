// The control protocol, on a socket that only root can open. One message per connection: its length (32 bits, little
// endian), with descriptors attached to the first byte, then lines of tab-separated fields. A truncated message has no
// effect. The response is "ok", the requested list, or the line that failed.
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <unistd.h>

#include "resolver.h"

enum { FDS_MAX = 250, FIELDS_MAX = 4096, REQUEST_MAX = 64 << 20 };

struct control_conn {
  struct source source;
  int fd;
  unsigned fd_count;
  int fds[FDS_MAX];
  uint32_t size, have;
  char *text;
};
// The parser's state within a message.
struct parser {
  const struct control_conn *control_conn;  // NULL: restoring state after a re-exec, with inherited descriptors
  struct network *network;
  struct sandbox *sandbox;
  struct membership *on;
  bool lists, ends;
  int next_program;
};

static struct source listening;
static int listener;

// ---- reading

static int descriptor(const struct parser *r, const char *text) {
  if (!strcmp(text, "-")) return -1;
  unsigned n = atoi(text);
  if (!r->control_conn) return n;
  return n < r->control_conn->fd_count ? fcntl(r->control_conn->fds[n], F_DUPFD_CLOEXEC, 3) : -1;
}

static bool set_name(struct map *m, char **f, int n) {
  struct entry *e = map_upsert(m, f[1]);
  free(e->addresses);
  e->addresses = check_alloc(calloc(n - 1, sizeof *e->addresses));
  e->count = 0;
  for (int i = 2; i < n; i++)
    if (!address_parse(f[i], &e->addresses[e->count++])) return false;
  return true;
}

static bool set_pointer(struct map *m, const char *address, const char *name) {
  struct address a;
  char key[33];
  if (!address_parse(address, &a)) return false;
  address_key(&a, key);
  if (!name) {
    map_drop(m, key);
    return true;
  }
  struct entry *e = map_upsert(m, key);
  free(e->text);
  e->text = check_alloc(strdup(name));
  return true;
}

static bool add_server(struct sandbox *b, const char *text, bool home) {
  struct server s;
  if (b->server_count == SERVERS_MAX) return true;
  if (!server_parse(text, &s)) return false;
  s.home = home;
  b->servers = check_alloc(realloc(b->servers, (b->server_count + 1) * sizeof s));
  b->servers[b->server_count++] = s;
  return true;
}

static struct membership *join(struct sandbox *b, const char *network) {
  struct membership **at = &b->memberships;
  while (*at) at = &(*at)->next;
  *at = check_alloc(calloc(1, sizeof **at));
  (*at)->network = check_alloc(strdup(network));
  return *at;
}

static bool set_options(char **f) {
  options.ttl = atoi(f[1]);
  options.limit = atoi(f[2]);
  options.timeout_ms = atoi(f[3]);
  options.port = atoi(f[4]);
  return snprintf(options.conf, sizeof options.conf, "%s", f[5]) < (int)sizeof options.conf;
}

static bool apply_network_line(struct parser *r, char **f, int n) {
  const char *verb = f[0];
  if (!strcmp(verb, "network") && n == 3) return (r->network = network_create(f[1], f[2]));
  if (!strcmp(verb, "forget-networks")) {
    while (networks) network_drop(networks->id);
    r->network = NULL;
    return true;
  }
  if (!strcmp(verb, "drop-network") && n == 2) {
    network_drop(f[1]);
    r->network = NULL;
    return true;
  }
  if (!r->network || n < 2) return false;
  if (!strcmp(verb, "name")) return set_name(&r->network->names, f, n);
  if (!strcmp(verb, "no-name")) return map_drop(&r->network->names, f[1]), true;
  if (!strcmp(verb, "pointer") && n == 3) return set_pointer(&r->network->pointers, f[1], f[2]);
  return !strcmp(verb, "no-pointer") && set_pointer(&r->network->pointers, f[1], NULL);
}

static bool apply_sandbox_line(struct parser *r, char **f, int n) {
  const char *verb = f[0];
  if (!strcmp(verb, "box") && n == 2) {
    r->on = NULL;
    return (r->sandbox = sandbox_create(f[1]));
  }
  if (!strcmp(verb, "drop-box") && n == 2) {
    struct sandbox *b = sandbox_find(f[1]);
    if (b) sandbox_drop(b);
    r->sandbox = NULL;
    return true;
  }
  if (!strcmp(verb, "stack-of") && n == 3) {
    struct sandbox *b = sandbox_find(f[1]);
    if (!b) return false;
    free(b->stack);
    return (b->stack = check_alloc(strdup(f[2])));
  }
  if (!r->sandbox || n < 2) return false;
  if (!strcmp(verb, "sockets") && n == 5) {
    int fds[4];
    for (int i = 0; i < 4; i++) fds[i] = descriptor(r, f[i + 1]);
    sandbox_open(r->sandbox, fds);
    return true;
  }
  if (!strcmp(verb, "outside")) {
    r->sandbox->outside = !strcmp(f[1], "host") ? HOST_SERVERS : OWN_SERVERS;
    return true;
  }
  if (!strcmp(verb, "server")) return add_server(r->sandbox, f[1], false);
  if (!strcmp(verb, "home")) return add_server(r->sandbox, f[1], true);
  if (!strcmp(verb, "on")) return (r->on = join(r->sandbox, f[1]));
  if (strcmp(verb, "alias") || n != 3 || !r->on) return false;
  struct alias *a = check_alloc(malloc(sizeof *a));
  *a = (struct alias){r->on->aliases, check_alloc(strdup(f[1])), check_alloc(strdup(f[2]))};
  r->on->aliases = a;
  return true;
}

static bool apply_line(struct parser *r, char *line) {
  static char *f[FIELDS_MAX];
  int n = 0;
  for (char *at = line; at && n < FIELDS_MAX;) f[n++] = strsep(&at, "\t");
  if (!strcmp(f[0], "list")) return r->lists = true;
  if (!strcmp(f[0], "end")) return r->ends = true;
  if (!strcmp(f[0], "options") && n == 6) return set_options(f);
  if (!strcmp(f[0], "become") && n == 2) return (r->next_program = descriptor(r, f[1])) >= 0;
  return apply_network_line(r, f, n) || apply_sandbox_line(r, f, n);
}

// Returns the first invalid line, or NULL.
static const char *apply_lines(struct parser *r, char *text) {
  static char bad[128];
  while (text && *text) {
    char *line = strsep(&text, "\n");
    snprintf(bad, sizeof bad, "%s", line);
    if (!apply_line(r, line)) return bad;
  }
  return NULL;
}

// ---- upgrade by re-exec

static void dump_map(FILE *f, const struct map *m, bool pointers) {
  char text[INET6_ADDRSTRLEN];
  for (size_t i = 0; i < m->size; i++)
    for (struct entry *e = m->buckets[i]; e; e = e->next) {
      if (pointers) {
        struct address a = {strlen(e->key) / 2, {0}};
        for (int k = 0; k < a.size; k++) sscanf(e->key + 2 * k, "%2hhx", &a.bytes[k]);
        fprintf(f, "pointer\t%s\t%s\n", inet_ntop(a.size == 4 ? AF_INET : AF_INET6, a.bytes, text, sizeof text), e->text);
        continue;
      }
      fprintf(f, "name\t%s", e->key);
      for (unsigned k = 0; k < e->count; k++)
        fprintf(f, "\t%s", inet_ntop(e->addresses[k].size == 4 ? AF_INET : AF_INET6, e->addresses[k].bytes, text, sizeof text));
      fputc('\n', f);
    }
}

static void dump_sandbox(FILE *f, const struct sandbox *b) {
  const int fds[4] = {b->udp.fd, b->tcp.fd, b->home[0].fd, b->home[1].fd};
  fprintf(f, "box\t%s\nsockets", b->id);
  for (int i = 0; i < 4; i++) {
    if (fds[i] < 0) fputs("\t-", f);
    else fprintf(f, "\t%d", fds[i]), fcntl(fds[i], F_SETFD, 0);
  }
  fputc('\n', f);
  if (b->outside != INSIDE) fprintf(f, "outside\t%s\n", b->outside == HOST_SERVERS ? "host" : "own");
  for (unsigned i = 0; i < b->server_count; i++) {
    char text[64];
    if (getnameinfo((struct sockaddr *)&b->servers[i].at, b->servers[i].size, text, sizeof text, NULL, 0, NI_NUMERICHOST) == 0)
      fprintf(f, "%s\t%s\n", b->servers[i].home ? "home" : "server", text);
  }
  for (const struct membership *m = b->memberships; m; m = m->next) {
    fprintf(f, "on\t%s\n", m->network);
    for (const struct alias *a = m->aliases; a; a = a->next) fprintf(f, "alias\t%s\t%s\n", a->own, a->theirs);
  }
}

// Re-executes a newer version with all sockets and tables. Queries in flight are lost, and clients retry them.
static void reexec(int program) {
  int state = memfd_create("state", 0);
  FILE *f = state < 0 ? NULL : fdopen(dup(state), "w");
  if (!f) return;
  fprintf(f, "options\t%u\t%u\t%d\t%u\t%s\n", options.ttl, options.limit, options.timeout_ms, options.port, options.conf);
  for (const struct network *n = networks; n; n = n->next) {
    fprintf(f, "network\t%s\t%s\n", n->id, n->title);
    dump_map(f, &n->names, false);
    dump_map(f, &n->pointers, true);
  }
  for (const struct sandbox *b = sandboxes; b; b = b->next) dump_sandbox(f, b);
  // Last, because after a downgrade the older program stops reading at the first line that it does not know.
  for (const struct sandbox *b = sandboxes; b; b = b->next)
    if (b->stack) fprintf(f, "stack-of\t%s\t%s\n", b->id, b->stack);
  fclose(f);
  const int fds[4] = {listener, state, socket_file, inotify_fd};
  char numbers[4][16], *argv[] = {"shoal-resolver", "--resume", numbers[0], numbers[1], numbers[2], numbers[3], NULL}, *none[] = {NULL};
  for (int i = 0; i < 4; i++) {
    snprintf(numbers[i], sizeof numbers[i], "%d", fds[i]);
    fcntl(fds[i], F_SETFD, 0);
  }
  fexecve(program, argv, none);
  close(state);  // exec failed: keep running
}

void state_restore(int fd) {
  struct stat s;
  if (fstat(fd, &s) < 0) die("fstat");
  char *text = check_alloc(calloc(1, s.st_size + 1));
  if (pread(fd, text, s.st_size, 0) != s.st_size) die("pread");
  struct parser r = {.next_program = -1};
  apply_lines(&r, text);
  free(text);
  close(fd);
}

// ---- control connections

static void control_close(struct control_conn *t) {
  for (unsigned i = 0; i < t->fd_count; i++) close(t->fds[i]);
  close(t->fd);
  free(t->text);
  free(t);  // no other event in this batch refers to it
}

static void handle_request(struct control_conn *t) {
  struct parser r = {.control_conn = t, .next_program = -1};
  const char *bad = apply_lines(&r, t->text);
  // The daemon reads immediately, so the send timeout is short.
  struct timeval timeout = {1, 0};
  setsockopt(t->fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  fcntl(t->fd, F_SETFL, 0);
  FILE *f = fdopen(dup(t->fd), "w");
  if (f) {
    struct stat s = {0};
    if (bad) fprintf(f, "not understood: %s\n", bad);
    else if (!r.lists) fputs("ok\n", f);
    else {
      stat("/proc/self/exe", &s);
      fprintf(f, "program\t%d\t%lu\t%ld.%09ld\n", getpid(), (unsigned long)s.st_ino, (long)s.st_mtim.tv_sec, s.st_mtim.tv_nsec);
      for (const struct sandbox *b = sandboxes; b; b = b->next) fprintf(f, "box\t%s\n", b->id);
    }
    fclose(f);
  }
  control_close(t);
  if (r.ends) exit(0);
  if (r.next_program >= 0) {
    reexec(r.next_program);
    close(r.next_program);
  }
}

static void control_ready(struct source *s, uint32_t events) {
  (void)events;
  struct control_conn *t = (struct control_conn *)s;
  char *at = t->text ? t->text + t->have : (char *)&t->size + t->have;
  size_t room = t->text ? t->size - t->have : sizeof t->size - t->have;
  union {
    struct cmsghdr head;
    char bytes[CMSG_SPACE(FDS_MAX * sizeof(int))];
  } control;
  struct iovec v = {at, room};
  struct msghdr m = {.msg_iov = &v, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
  ssize_t n = recvmsg(t->fd, &m, MSG_CMSG_CLOEXEC);
  if (n < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (n <= 0) return control_close(t);
  for (struct cmsghdr *c = CMSG_FIRSTHDR(&m); c; c = CMSG_NXTHDR(&m, c)) {
    unsigned count = c->cmsg_type == SCM_RIGHTS ? (c->cmsg_len - CMSG_LEN(0)) / sizeof(int) : 0;
    for (unsigned i = 0; i < count; i++) {
      int fd;
      memcpy(&fd, CMSG_DATA(c) + i * sizeof fd, sizeof fd);
      if (t->fd_count < FDS_MAX) t->fds[t->fd_count++] = fd;
      else close(fd);
    }
  }
  t->have += n;
  if (!t->text && t->have == sizeof t->size) {
    if (t->size > REQUEST_MAX) return control_close(t);
    t->text = check_alloc(calloc(1, t->size + 1));
    t->have = 0;
  }
  if (t->text && t->have == t->size) handle_request(t);
}

static void listener_ready(struct source *s, uint32_t events) {
  (void)s, (void)events;
  int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
  if (fd < 0) return;
  struct control_conn *t = check_alloc(calloc(1, sizeof *t));
  t->source.ready = control_ready;
  t->fd = fd;
  watch(fd, EPOLLIN, &t->source);
}

void control_open(int fd) {
  listener = fd;
  listening.ready = listener_ready;
  fcntl(fd, F_SETFL, O_NONBLOCK);
  watch(fd, EPOLLIN, &listening);
}
