// shoal-resolver: holds the DNS sockets of this host's containers and answers from tables that the daemon sends
// (control.c), so that names resolve while the daemon is down, restarts or is upgraded.
//   shoal-resolver FD PATH        FD: the control socket at PATH. Exits on request, or when PATH is removed
//   shoal-resolver --resume ...   replaces an older version, with its sockets
//
// One thread, level-triggered epoll. It runs unprivileged.
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "resolver.h"

int socket_file, inotify_fd;
static struct source removal;

// Exits when the control socket's file is removed, as with the daemon's directory.
static void exit_if_removed(struct source *s, uint32_t events) {
  (void)s, (void)events;
  char buffer[sizeof(struct inotify_event) + NAME_MAX + 1];
  struct stat file;
  if (read(inotify_fd, buffer, sizeof buffer) > 0 && fstat(socket_file, &file) == 0 && file.st_nlink == 0) exit(0);
}

int main(int argc, char **argv) {
  bool resumes = argc == 6 && !strcmp(argv[1], "--resume");
  int fd = argc == 3 ? atoi(argv[1]) : resumes ? atoi(argv[2]) : -1;
  if (fd < 3) {
    fputs("usage: shoal-resolver FD PATH\n", stderr);
    return 2;
  }
  signal_setup();
  prctl(PR_SET_NAME, "shoal-resolver");  // an upgrade starts it by a descriptor
  if (chdir("/") < 0) die("chdir");
  raise_nofile_limit();
  poller = epoll_create1(EPOLL_CLOEXEC);
  if (poller < 0) die("epoll_create1");
  if (resumes) {
    socket_file = atoi(argv[4]);
    inotify_fd = atoi(argv[5]);
    state_restore(atoi(argv[3]));
  } else {
    socket_file = open(argv[2], O_PATH | O_CLOEXEC);
    inotify_fd = inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
    if (socket_file < 0 || inotify_fd < 0 || inotify_add_watch(inotify_fd, argv[2], IN_ATTRIB) < 0) die(argv[2]);
  }
  removal.ready = exit_if_removed;
  watch(inotify_fd, EPOLLIN, &removal);
  control_open(fd);
  drop_privileges();
  for (;;) {
    int64_t now = now_ms(), at = queries_expire(now), other = connections_expire(now);
    if (other < at) at = other;
    poll_once(at == INT64_MAX ? -1 : at <= now ? 0 : at - now > 60000 ? 60000 : (int)(at - now));
    serve_free_closed();
    forward_free_closed();
  }
}
