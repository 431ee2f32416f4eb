// shoal-lease: requests and grants the leases of volumes with automatic failover, and renews the fences of their
// containers (docs/internals/failover.md). It outlives the daemon.
//   shoal-lease PATH VERSION PORT LEASE_MS RENEW_MS [RENEWALS_DIR]
// Descriptor 3 is the control socket at PATH. It exits on request, or when PATH is removed.
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lease.h"

enum { CONTROL_FD = 3 };

struct lease *leases;
int64_t lease_ms, renew_ms;
const char *renewals_dir;

// An earlier process that hangs must not continue later, and grant what this one refuses.
static void replace_predecessor(const char *socket_path) {
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%s.lock", socket_path);
  int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  struct flock lock = {.l_type = F_WRLCK}, holder = lock;
  if (fd < 0 || fcntl(fd, F_GETLK, &holder) < 0) die(path);
  if (holder.l_type != F_UNLCK && holder.l_pid > 0) kill(holder.l_pid, SIGKILL);
  while (fcntl(fd, F_SETLKW, &lock) < 0)
    if (errno != EINTR) die(path);
}

int main(int argc, char **argv) {
  if (argc == 6 || argc == 7) {
    lease_ms = atoll(argv[4]);
    renew_ms = atoll(argv[5]);
    renewals_dir = argv[6];
  }
  if (renew_ms < 10 || lease_ms <= renew_ms) {
    fputs("usage: shoal-lease PATH VERSION PORT LEASE_MS RENEW_MS [RENEWALS_DIR]\n", stderr);
    return 2;
  }
  signal_setup();
  int socket_file = open(argv[1], O_PATH | O_CLOEXEC);
  if (socket_file < 0) die(argv[1]);
  replace_predecessor(argv[1]);
  if (chdir("/") < 0) die("chdir");
  mlockall(MCL_CURRENT);  // best effort: a renewal should not wait for a busy disk
  poller = epoll_create1(EPOLL_CLOEXEC);
  if (poller < 0) die("epoll_create1");
  fence_init();
  protocol_init(atoi(argv[3]));
  control_open(CONTROL_FD, argv[2]);
  for (struct stat file; fstat(socket_file, &file) < 0 || file.st_nlink > 0;) {
    int64_t next = protocol_send_due(), now = now_ms();
    poll_once(next > now ? (int)(next - now) : 0);
  }
  return 0;
}
