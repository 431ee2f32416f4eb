// The datagrams between a home and its standby. Neither can be replayed: a response has the nonce of its request, and a
// request has the standby's challenge, which changes with each grant.
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <nettle/hmac.h>
#include <nettle/memops.h>
#include <nettle/version.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "lease.h"

enum { REQUEST = 1, GRANT = 2, CHALLENGE = 3 };
enum { SENDS_PER_RENEWAL = 4, DATAGRAMS_PER_POLL = 256 };
static const char MAGIC[7] = {'s', 'h', 'o', 'a', 'l', 'L', '1'};

struct datagram {
  char magic[sizeof MAGIC];
  uint8_t type;
  char id[ID_SIZE];
  uint64_t epoch;  // big-endian
  uint64_t nonce, challenge;
  uint8_t mac[SHA256_DIGEST_SIZE];
};
_Static_assert(sizeof(struct datagram) == 128, "the datagram has no padding");

static int udp = -1;
static uint16_t udp_port;

// Never 0.
uint64_t random_token(void) {
  uint64_t token = 0;
  while (token == 0)
    if (getrandom(&token, sizeof token, 0) < 0 && errno != EINTR) die("getrandom");
  return token;
}

static void compute_mac(const struct lease *lease, const struct datagram *d, uint8_t *mac) {
  struct hmac_sha256_ctx hmac;
  hmac_sha256_set_key(&hmac, KEY_SIZE, lease->key);
  hmac_sha256_update(&hmac, offsetof(struct datagram, mac), (const uint8_t *)d);
#if NETTLE_VERSION_MAJOR >= 4
  hmac_sha256_digest(&hmac, mac);
#else
  hmac_sha256_digest(&hmac, SHA256_DIGEST_SIZE, mac);
#endif
}

static void send_datagram(const struct lease *lease, struct datagram d, const union address *to) {
  memcpy(d.magic, MAGIC, sizeof MAGIC);
  memcpy(d.id, lease->id, ID_SIZE);
  d.challenge = lease->challenge;
  compute_mac(lease, &d, d.mac);
  sendto(udp, &d, sizeof d, 0, &to->any, sizeof *to);  // an error is the same as a lost datagram
}

static void send_request(const struct lease *lease) {
  send_datagram(lease, (struct datagram){.type = REQUEST, .epoch = htobe64(lease->epoch), .nonce = lease->nonce}, &lease->standby);
}

void update_fences(struct lease *lease) {
  int64_t deadline = lease->granted_at < 0 ? 0 : lease->granted_at + lease_ms;
  lease->fence_error = 0;
  lease->spare_set ^= 1;
  for (size_t at = 0; at < lease->namespaces_size; at += strlen(lease->namespaces + at) + 1) {
    int error = fence_update(lease->namespaces + at, lease->table, deadline, lease->spare_set);
    if (error) lease->fence_error = error;
  }
}

static void handle_request(struct lease *lease, struct datagram d, const union address *from) {
  uint64_t epoch = be64toh(d.epoch);
  if (epoch != 0 && epoch <= lease->epoch) return;
  d.type = d.challenge == lease->challenge ? GRANT : CHALLENGE;
  if (d.type == GRANT) {
    lease->challenge = random_token();
    lease->granted_epoch = epoch;
    lease->granted_at = now_ms();
  }
  send_datagram(lease, d, from);
}

// Writes the time of the last renewal for this host's gateway, which needs it while the daemon does not run
// (docs/internals/barriers.md). The directory is on a tmpfs, and is missing without a gateway.
static void write_renewal(const struct lease *lease) {
  int dir = renewals_dir ? open(renewals_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
  if (dir < 0) return;
  char name[sizeof "lease-" + ID_SIZE];
  snprintf(name, sizeof name, "lease-%.*s", (int)ID_SIZE, lease->id);
  int fd = openat(dir, "lease.tmp", O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0644);
  if (fd >= 0) {
    if (fchmod(fd, 0644) == 0 && dprintf(fd, "%" PRId64, lease->granted_at) > 0) (void)renameat(dir, "lease.tmp", dir, name);
    close(fd);
  }
  close(dir);
}

static void handle_response(struct lease *lease, const struct datagram *d) {
  if (lease->nonce == 0 || d->nonce != lease->nonce || be64toh(d->epoch) != lease->epoch) return;
  bool is_new_challenge = d->challenge != lease->challenge;
  lease->challenge = d->challenge;
  if (d->type == GRANT) {
    lease->nonce = 0;
    lease->granted_epoch = lease->epoch;
    lease->granted_at = lease->requested_at;  // so a late grant extends nothing
    lease->next_send_at = lease->requested_at + renew_ms;
    update_fences(lease);
    write_renewal(lease);
  } else if (is_new_challenge) {
    send_request(lease);
  }
}

static void receive(struct source *source, uint32_t events) {
  (void)source, (void)events;
  for (int i = 0; i < DATAGRAMS_PER_POLL; i++) {
    struct datagram d;
    union address from;
    socklen_t from_size = sizeof from;
    ssize_t size = recvfrom(udp, &d, sizeof d, MSG_TRUNC, &from.any, &from_size);
    if (size < 0) return;
    if (size != sizeof d || memcmp(d.magic, MAGIC, sizeof MAGIC) != 0) continue;
    struct lease *lease = leases;
    while (lease && (lease->is_home == (d.type == REQUEST) || memcmp(lease->id, d.id, ID_SIZE) != 0)) lease = lease->next;
    if (!lease) continue;
    uint8_t mac[SHA256_DIGEST_SIZE];
    compute_mac(lease, &d, mac);
    if (!memeql_sec(mac, d.mac, sizeof mac)) continue;
    if (lease->is_home) handle_response(lease, &d);
    else handle_request(lease, d, &from);
  }
}

void protocol_init(uint16_t port) { udp_port = port; }

int protocol_listen(void) {
  static struct source source = {.ready = receive};
  if (udp >= 0) return 0;
  // Linux lets a dual-stack socket send to AF_INET addresses too.
  union address local = {.v6 = {.sin6_family = AF_INET6, .sin6_port = htons(udp_port)}};
  int type = SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, off = 0;
  int fd = socket(AF_INET6, type, 0);
  bool has_ipv6 = fd >= 0 || errno != EAFNOSUPPORT;
  if (!has_ipv6) {
    local.v4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(udp_port)};
    fd = socket(AF_INET, type, 0);
  }
  if (fd < 0) return errno;
  if ((has_ipv6 && setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off) < 0) || bind(fd, &local.any, sizeof local) < 0) {
    int error = errno;
    close(fd);
    return error;
  }
  udp = fd;
  watch(udp, EPOLLIN, &source);
  return 0;
}

// btrfs becomes read-only after an I/O error. The daemon cannot be relied on to notice, since it uses the same disk.
static bool has_failed(const char *path) {
  struct statvfs fs;
  return statvfs(path, &fs) < 0 || (fs.f_flag & ST_RDONLY) != 0;
}

int64_t protocol_send_due(void) {
  int64_t now = now_ms(), next = now + renew_ms;
  bool is_listening = protocol_listen() == 0;
  for (struct lease *lease = leases; lease; lease = lease->next) {
    if (!lease->is_home) continue;
    if (lease->next_send_at <= now) {
      if (lease->nonce == 0 || now - lease->requested_at >= renew_ms) {
        lease->nonce = random_token();
        lease->requested_at = now;
      }
      lease->next_send_at = now + renew_ms / SENDS_PER_RENEWAL;
      lease->has_volume_failed = has_failed(lease->path);
      if (is_listening && lease->standby.any.sa_family != AF_UNSPEC && !lease->has_volume_failed) send_request(lease);
    }
    if (lease->next_send_at < next) next = lease->next_send_at;
  }
  return next;
}
