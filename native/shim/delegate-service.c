// shoal-shim --keep CONTAINERS: main process of the systemd service whose delegated cgroup holds the containers. It
// runs until host shutdown and is stopped after the daemon. It then has the shims in CONTAINERS/* stop their
// containers.
#include <dirent.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>

#include "../runtime/kernel.h"
#include "../runtime/systemd.h"
#include "shim.h"

// A shim from before an upgrade may not know the signal.
static bool ignores_sigterm(pid_t pid) {
  char file[32];
  autobuf b = {0};
  snprintf(file, sizeof file, "/proc/%d/status", (int)pid);
  const char *ignored = read_file_at(AT_FDCWD, file, &b, 65536) < 0 ? NULL : strstr(b.p, "\nSigIgn:");
  return ignored && strtoull(ignored + 8, NULL, 16) >> (SIGTERM - 1) & 1;
}

// Sends SIGTERM to a container's shim, and returns its pidfd; -1 if there is none to wait for.
static int signal_shim(int containers, const char *id) {
  struct arena a = {0};
  struct err e;
  autofree char *file = xasprintf("%s/state.json", id);
  const struct json *state = json_load(&a, containers, file, 1 << 20, &e);
  pid_t pid = (pid_t)j_int(j_get(state, "shimPid"), 0);
  uint64_t ticks = j_uint(j_get(state, "shimStartTicks"), 0);
  arena_free(&a);
  autofd fd = pid > 1 ? k_pidfd_open(pid) : -1;
  if (fd < 0 || proc_start_ticks(pid) != ticks || ignores_sigterm(pid) || k_pidfd_send_signal(fd, SIGTERM) < 0) return -1;
  return steal_fd(&fd);
}

// In parallel, each with its own stop timeout.
static void stop_containers(const char *path) {
  DIR *d = opendir(path);
  if (!d) return;
  int *fds = NULL, n = 0;
  for (struct dirent *de; (de = readdir(d));) {
    int fd = de->d_name[0] == '.' ? -1 : signal_shim(dirfd(d), de->d_name);
    if (fd < 0) continue;
    fds = xrealloc(fds, (size_t)(n + 1) * sizeof *fds);
    fds[n++] = fd;
  }
  closedir(d);
  if (n > 0) printf("stopping %d containers\n", n), fflush(stdout);
  for (int i = 0; i < n; i++) {
    (void)RETRY(poll(&(struct pollfd){fds[i], POLLIN, 0}, 1, -1));
    close(fds[i]);
  }
  free(fds);
}

int delegate_service_main(const char *containers) {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, SIGTERM);
  sigprocmask(SIG_BLOCK, &set, NULL);
  prctl(PR_SET_NAME, "shoal-keeper");
  const char *manager = getenv("NOTIFY_SOCKET");
  if (manager && systemd_notify(manager, "READY=1") < 0) return fprintf(stderr, "shoal-shim --keep: cannot send READY=1 to %s: %s\n", manager, strerror(errno)), 1;
  while (sigwaitinfo(&set, NULL) < 0) {
  }
  stop_containers(containers);
  return 0;
}
