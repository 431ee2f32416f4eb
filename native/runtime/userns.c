#include "userns.h"

#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>

#include "base.h"
#include "kernel.h"

pid_t clone_process(unsigned long flags, int cgroup_fd, int *pidfd) {
  struct clone_args a = {.flags = flags, .exit_signal = flags & CLONE_PARENT ? 0 : SIGCHLD};  // a sibling has its maker's
  if (pidfd) {
    a.flags |= CLONE_PIDFD;
    a.pidfd = (uintptr_t)pidfd;
  }
  if (cgroup_fd >= 0) {
    a.flags |= CLONE_INTO_CGROUP;
    a.cgroup = (uint64_t)cgroup_fd;
  }
  pid_t pid = (pid_t)syscall(SYS_clone3, &a, sizeof a);
#ifndef __s390x__  // takes its arguments in another order
  // Filters that cannot look into clone3's structure say that there is no such call: the process that runs startContainer hooks is under one.
  if (pid < 0 && errno == ENOSYS && cgroup_fd < 0) pid = (pid_t)syscall(SYS_clone, a.flags | SIGCHLD, 0, pidfd, 0, 0);
#endif
  return pid;
}

int userns_open(int (*map)(pid_t pid, const void *arg, struct err *e), const void *arg, struct err *e) {
  STAGE("namespace");
  int life[2];
  if (pipe2(life, O_CLOEXEC) < 0) return fail(e, 0, "pipe2", "user", "cannot create a pipe: %s", strerror(errno));
  autofd ours = life[1], its = life[0];
  pid_t pid = clone_process(CLONE_NEWUSER, -1, NULL);
  if (pid < 0) return fail(e, 0, "clone3", "user", "cannot create a user namespace for an idmapped mount: %s", strerror(errno));
  if (pid == 0) {  // until this process's end, should it be killed in between
    char c;
    close(ours);
    _exit(RETRY(read(its, &c, 1)) != 0);
  }
  char path[64];
  snprintf(path, sizeof path, "/proc/%d/ns/user", (int)pid);
  int fd = map(pid, arg, e) < 0 ? -1 : open(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0 && !e->code) fail(e, 0, "open", path, "cannot open the user namespace of an idmapped mount: %s", strerror(errno));
  if (kill(pid, SIGKILL) < 0 || RETRY(waitpid(pid, NULL, 0)) < 0) {
    cleanup_fd(&fd);
    return fail(e, 0, "waitpid", path, "cannot end the helper of an idmapped mount: %s", strerror(errno));
  }
  return fd;
}
