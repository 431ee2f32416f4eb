// The control socket. A request is its length as a uint32_t, then lines whose fields are separated by tabs:
//   configure                                    leases that the message does not name are dropped; their fences stay
//   standby ID KEY EPOCH
//   home ID KEY EPOCH ADDRESS PORT TABLE PATH    requests nothing if ADDRESS is empty
//   fence NETNS, unfence NETNS                   for the preceding home
//   status, exit                                 in place of configure
// The response is the state after the request:
//   VERSION LISTEN_ERROR
//   home|standby ID GRANTED_EPOCH MS_SINCE_GRANT HAS_VOLUME_FAILED FENCE_ERROR
//   ok
// Without a grant, GRANTED_EPOCH is -1, and the time counts from when the lease was configured.
#include <arpa/inet.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

#include "lease.h"

enum { FIELDS_MAX = 8, REQUEST_BYTES_MAX = 1 << 22 };

static int listener;
static const char *program_version;

static bool copy_text(char *to, size_t size, const char *text) { return (size_t)snprintf(to, size, "%s", text) < size; }

static bool parse_key(uint8_t *key, const char *hex) {
  if (strlen(hex) != 2 * KEY_SIZE) return false;
  for (size_t i = 0; i < KEY_SIZE; i++)
    if (sscanf(hex + 2 * i, "%2hhx", &key[i]) != 1) return false;
  return true;
}

static union address parse_address(const char *text, uint16_t port) {
  union address v4 = {.v4 = {.sin_family = AF_INET, .sin_port = htons(port)}};
  union address v6 = {.v6 = {.sin6_family = AF_INET6, .sin6_port = htons(port)}};
  if (inet_pton(AF_INET, text, &v4.v4.sin_addr) == 1) return v4;
  if (inet_pton(AF_INET6, text, &v6.v6.sin6_addr) == 1) return v6;
  return (union address){.any = {.sa_family = AF_UNSPEC}};
}

// Returns NULL if a field is invalid.
static struct lease *configure_lease(bool is_home, char **fields) {
  if (strlen(fields[1]) >= ID_SIZE) return NULL;
  struct lease *lease = leases;
  while (lease && (lease->is_home != is_home || strcmp(lease->id, fields[1]) != 0)) lease = lease->next;
  if (!lease) {
    lease = malloc(sizeof *lease);
    if (!lease) die("malloc");
    *lease = (struct lease){.next = leases, .is_home = is_home, .challenge = random_token(), .granted_at = -1, .created_at = now_ms()};
    copy_text(lease->id, ID_SIZE, fields[1]);
    leases = lease;
  }
  uint64_t epoch = strtoull(fields[3], NULL, 10);
  if (epoch != lease->epoch) {
    lease->nonce = 0;
    lease->next_send_at = 0;
  }
  // A claim is never taken back, not even by a request that the daemon has given up on, and that arrives late.
  if (is_home || epoch > lease->epoch) lease->epoch = epoch;
  lease->is_configured = true;
  return parse_key(lease->key, fields[2]) ? lease : NULL;
}

static struct lease *configure_home(char **fields) {
  struct lease *lease = configure_lease(true, fields);
  if (!lease) return NULL;
  lease->namespaces_size = 0;
  lease->fence_error = 0;
  lease->standby = parse_address(fields[4], atoi(fields[5]));
  return copy_text(lease->table, ID_SIZE, fields[6]) && copy_text(lease->path, PATH_MAX, fields[7]) ? lease : NULL;
}

static void add_namespace(struct lease *lease, const char *path) {
  size_t size = strlen(path) + 1;
  char *all = realloc(lease->namespaces, lease->namespaces_size + size);
  if (!all) die("realloc");
  memcpy(all + lease->namespaces_size, path, size);
  lease->namespaces = all;
  lease->namespaces_size += size;
}

static bool apply_line(char *line, struct lease **home) {
  char *fields[FIELDS_MAX] = {line};
  int count = 0;
  while (line && count < FIELDS_MAX) fields[count++] = strsep(&line, "\t");
  if (count == 4 && strcmp(fields[0], "standby") == 0) return configure_lease(false, fields) != NULL;
  if (count == 8 && strcmp(fields[0], "home") == 0) {
    *home = configure_home(fields);
    return *home != NULL;
  }
  if (count != 2 || !*home) return false;
  if (strcmp(fields[0], "fence") == 0) {
    add_namespace(*home, fields[1]);
    return true;
  }
  if (strcmp(fields[0], "unfence") != 0) return false;
  int error = fence_remove(fields[1], (*home)->table);
  if (error) (*home)->fence_error = error;
  return true;
}

static bool configure(char *lines) {
  for (struct lease *lease = leases; lease; lease = lease->next) lease->is_configured = false;
  struct lease *home = NULL;
  while (lines && *lines)
    if (!apply_line(strsep(&lines, "\n"), &home)) return false;
  for (struct lease **link = &leases; *link;) {
    struct lease *lease = *link;
    if (lease->is_configured) {
      if (lease->namespaces_size > 0) update_fences(lease);
      link = &lease->next;
    } else {
      *link = lease->next;
      free(lease->namespaces);
      free(lease);
    }
  }
  return true;
}

static const char *error_text(int error) { return error ? strerror(error) : ""; }

static void write_status(int fd) {
  protocol_send_due();  // also checks the volumes of new leases
  if (dprintf(fd, "%s\t%s\n", program_version, error_text(protocol_listen())) < 0) return;
  for (const struct lease *lease = leases; lease; lease = lease->next) {
    bool has_grant = lease->granted_at >= 0;
    if (dprintf(fd, "%s\t%s\t%" PRId64 "\t%" PRId64 "\t%d\t%s\n", lease->is_home ? "home" : "standby", lease->id,
                has_grant ? (int64_t)lease->granted_epoch : -1, now_ms() - (has_grant ? lease->granted_at : lease->created_at),
                lease->has_volume_failed, error_text(lease->fence_error)) < 0)
      return;
  }
  dprintf(fd, "ok\n");
}

// The caller frees the result. NULL if the request is incomplete.
static char *read_request(int fd) {
  uint32_t size;
  if (recv(fd, &size, sizeof size, MSG_WAITALL) != sizeof size || size == 0 || size > REQUEST_BYTES_MAX) return NULL;
  char *text = calloc(1, size + 1);
  if (text && recv(fd, text, size, MSG_WAITALL) == (ssize_t)size) return text;
  free(text);
  return NULL;
}

static void serve(struct source *source, uint32_t events) {
  (void)source, (void)events;
  int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
  if (fd < 0) return;
  // A daemon that hangs during a request must not stop the renewals.
  struct timeval timeout = {.tv_sec = 1};
  setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  char *request = read_request(fd), *rest = request;
  if (request) {
    const char *command = strsep(&rest, "\n");
    if (strcmp(command, "exit") == 0) exit(0);
    if (strcmp(command, "status") == 0 || (strcmp(command, "configure") == 0 && configure(rest))) write_status(fd);
    else dprintf(fd, "invalid request\n");
  }
  free(request);
  close(fd);
}

void control_open(int fd, const char *version) {
  static struct source source = {.ready = serve};
  listener = fd;
  program_version = version;
  watch(fd, EPOLLIN, &source);
}
