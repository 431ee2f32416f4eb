// Upstream name servers: parsing, the host's resolv.conf, and recent timeouts.
#include <arpa/inet.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>

#include "resolver.h"

// A server that was silent is asked last for half a minute. The host's resolv.conf is read again after 5 s: a host that moves gets new servers soon.
enum { SILENT_MS = 30000, CONF_MS = 5000, SILENT_MAX = 32 };

static struct {
  struct server server;
  int64_t since_ms;
} silent[SILENT_MAX];

bool server_parse(const char *text, struct server *s) {
  char plain[64];
  *s = (struct server){0};
  const char *zone = strchr(text, '%');
  size_t n = zone ? (size_t)(zone - text) : strlen(text);
  if (n >= sizeof plain) return false;
  memcpy(plain, text, n);
  plain[n] = 0;
  struct sockaddr_in *v4 = (struct sockaddr_in *)&s->at;
  struct sockaddr_in6 *v6 = (struct sockaddr_in6 *)&s->at;
  if (inet_pton(AF_INET, plain, &v4->sin_addr) == 1) {
    v4->sin_family = AF_INET;
    v4->sin_port = htons(options.port);
    s->size = sizeof *v4;
    return true;
  }
  if (inet_pton(AF_INET6, plain, &v6->sin6_addr) != 1) return false;
  v6->sin6_family = AF_INET6;
  v6->sin6_port = htons(options.port);
  v6->sin6_scope_id = zone ? if_nametoindex(zone + 1) : 0;
  s->size = sizeof *v6;
  return true;
}

static unsigned servers_in(const char *file, struct server *list) {
  FILE *f = fopen(file, "re");
  char line[512], text[128];
  unsigned n = 0;
  if (!f) return 0;
  while (n < SERVERS_MAX && fgets(line, sizeof line, f)) {
    const char *at = strncmp(line, "\xef\xbb\xbf", 3) ? line : line + 3;
    if (sscanf(at, " nameserver %127[^ \t\r\n;#]", text) == 1 && server_parse(text, &list[n])) n++;
  }
  fclose(f);
  return n;
}

const struct server *host_servers(unsigned *count) {
  static struct server list[SERVERS_MAX];
  static unsigned n;
  static int64_t read_ms = -CONF_MS;
  int64_t now = now_ms();
  if (now - read_ms >= CONF_MS) {
    read_ms = now;
    n = servers_in(options.conf, list);
    // systemd-resolved keeps the real servers there while resolv.conf names its stub.
    for (unsigned i = 0; i < n; i++) {
      struct sockaddr_in *v4 = (struct sockaddr_in *)&list[i].at;
      if (v4->sin_family != AF_INET || ntohl(v4->sin_addr.s_addr) != 0x7f000035) continue;
      struct server real[SERVERS_MAX];
      unsigned found = servers_in("/run/systemd/resolve/resolv.conf", real);
      if (found) memcpy(list, real, sizeof real), n = found;
      break;
    }
  }
  *count = n;
  return list;
}

static bool same(const struct server *a, const struct server *b) {
  return a->size == b->size && a->home == b->home && !memcmp(&a->at, &b->at, a->size);
}

void server_note(const struct server *s, bool is_silent) {
  int at = 0;
  for (int i = 0; i < SILENT_MAX; i++) {
    if (same(&silent[i].server, s)) {
      at = i;
      break;
    }
    if (silent[i].since_ms < silent[at].since_ms) at = i;
  }
  if (is_silent) silent[at].server = *s, silent[at].since_ms = now_ms();
  else if (same(&silent[at].server, s)) silent[at].server.size = 0;
}

bool server_was_silent(const struct server *s, int64_t now) {
  for (int i = 0; i < SILENT_MAX; i++)
    if (silent[i].server.size && same(&silent[i].server, s)) return now - silent[i].since_ms < SILENT_MS;
  return false;
}
