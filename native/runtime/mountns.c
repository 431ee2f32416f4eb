#include "mountns.h"

#include <sched.h>
#include <stdio.h>

#include "base.h"
#include "kernel.h"

static void forget(struct mountns *ns) {
  cleanup_fd(&ns->back);
  cleanup_fd(&ns->root);
  cleanup_fd(&ns->cwd);
}

int mountns_enter(struct mountns *ns, struct err *e) {
  ns->back = open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC);
  ns->root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);
  ns->cwd = open(".", O_PATH | O_DIRECTORY | O_CLOEXEC);
  if (ns->back < 0 || ns->root < 0 || ns->cwd < 0) {
    fail(e, 0, "open", "/proc/self/ns/mnt", "cannot open this process's own mount namespace (is /proc mounted?): %s", strerror(errno));
  } else if (unshare(CLONE_NEWNS) < 0) {
    fail(e, 0, "unshare", "mount", "cannot create a mount namespace: %s", strerror(errno));
  } else if (k_mount(NULL, "/", NULL, MS_SLAVE | MS_REC, NULL) == 0) {
    return 0;
  } else {
    struct err second;
    fail(e, 0, "mount", "/", "cannot set the propagation of /: %s", strerror(errno));
    if (mountns_leave(ns, &second) < 0) *e = second;
    return -1;
  }
  forget(ns);
  return -1;
}

// setns(2) puts the process at the namespace's own root, which is another one where this program runs in a chroot.
int mountns_leave(struct mountns *ns, struct err *e) {
  int r = setns(ns->back, CLONE_NEWNS) < 0 || fchdir(ns->root) < 0 || chroot(".") < 0 || fchdir(ns->cwd) < 0 ? -1 : 0;
  if (r < 0) fail(e, 0, "setns", "mount", "cannot go back to this process's own mount namespace: %s", strerror(errno));
  forget(ns);
  return r;
}
